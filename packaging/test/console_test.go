package test_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestOneVariableStartsTheConsole(t *testing.T) {
	setUp(t)
	const password = "a password for the console"
	port, kafkaPort := freePort(t), freePort(t)
	// The broker advertises a port that exists only on the host, so the console must use the other listener.
	name := start(t, "-p", "127.0.0.1:"+port+":9600", "-e", "SKIFF_CONSOLE_PASSWORD="+password,
		"-p", "127.0.0.1:"+kafkaPort+":9092", "-e", "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:"+kafkaPort, image)
	awaitHealthy(t, name)
	kcatOnHost("localhost:"+kafkaPort).produce(t, "hello-console")

	await := func(password string, status int, text string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
			"http://127.0.0.1:"+port+"/topics/first/records", nil)
		must(t, err)
		req.SetBasicAuth("admin", password)
		deadline := time.Now().Add(time.Minute)
		for ticks := time.Tick(200 * time.Millisecond); ; <-ticks {
			var body []byte
			resp, err := http.DefaultClient.Do(req)
			if err == nil {
				body, err = io.ReadAll(resp.Body)
				must(t, resp.Body.Close())
			}
			if err == nil && resp.StatusCode == status && strings.Contains(string(body), text) {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("got %v, %.1000s; want %d with %q", err, body, status, text)
			}
		}
	}
	await(password, http.StatusOK, "hello-console")
	await("another password", http.StatusUnauthorized, "is wrong")
	if log := logs(t, name); strings.Contains(log, password) || !strings.Contains(log, "the console has no TLS") {
		t.Error("want a warning about TLS in the log, and not the password")
	}
	run(t, "podman", "stop", name)
	expectExit(t, name, "0", "container ready")
	expectExit(t, start(t, "-e", "SKIFF_CONSOLE_PASSWORD=true", image), "2", "must have 12")
}
