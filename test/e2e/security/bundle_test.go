package security

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// collectBundle runs `skiff debug bundle`, and returns its output and its files by name. It unpacks the profiles too.
func collectBundle(t *testing.T, c *harness.Cluster, flags ...string) map[string]string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	files := map[string]string{"output": skiff(t, c, append([]string{"debug", "bundle", path, "--timeout", "55s"}, flags...)...)}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the file is %v, %v, want mode 0600", info, err)
	}
	for archive := tar.NewReader(bytes.NewReader(gunzip(t, readAll(t, path)))); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		data, readErr := io.ReadAll(archive)
		if err := errors.Join(err, readErr); err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(header.Name, ".pprof") {
			data = gunzip(t, data)
		}
		files[strings.TrimPrefix(header.Name, "skiff-bundle/")] = string(data)
	}
}

func readAll(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func gunzip(t *testing.T, data []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = io.ReadAll(r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// leaks returns the files that contain one of the secrets, as it is, in base64 or in hex.
func leaks(files map[string]string, secrets []string) (found []string) {
	for name, text := range files {
		for _, s := range secrets {
			forms := []string{
				s, base64.RawStdEncoding.EncodeToString([]byte(s)),
				base64.RawURLEncoding.EncodeToString([]byte(s)), hex.EncodeToString([]byte(s)),
			}
			if slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(text, form) }) {
				found = append(found, name+" has "+s)
			}
		}
	}
	return found
}

func TestLeaksAreFound(t *testing.T) {
	files := map[string]string{"plain": "a hunter2 b", "base64": `"aHVudGVyMg=="`, "hex": "68756e74657232", "clean": "hunter"}
	if found := leaks(files, []string{"hunter2"}); len(found) != 3 {
		t.Errorf("found %q", found)
	}
}

// storedSecrets creates a user and a token. It returns them with the other secrets that the cluster has generated.
func storedSecrets(t *testing.T, c *harness.Cluster) []string {
	t.Helper()
	setPassword(t, c, "ops")
	var token struct{ HMAC []byte }
	if err := json.Unmarshal([]byte(skiff(t, c, "token", "create", "--owner", "User:ops", "-o", "json")),
		&token); err != nil {
		t.Fatal(err)
	}
	password, err := c.Secrets().Password()
	if err != nil {
		t.Fatal(err)
	}
	secrets := []string{appPassword, password, string(token.HMAC), "PRIVATE KEY"}
	for _, holder := range []string{pki.Admin, "broker-1", "controller-101"} {
		_, key, _ := strings.Cut(string(readAll(t, c.Secrets().PKI().Path(holder, pki.KeystoreFile))), "PRIVATE KEY-----\n")
		secrets = append(secrets, strings.Split(key, "\n")[1])
	}
	snapshot := filepath.Join(t.TempDir(), "snapshot")
	skiff(t, c, "snapshot", "save", snapshot)
	img, err := fsm.ReadSnapshot(bytes.NewReader(readAll(t, snapshot)))
	if err != nil {
		t.Fatal(err)
	}
	for credential := range img.ScramCredentials() {
		secrets = append(secrets, string(credential.StoredKey), string(credential.ServerKey))
	}
	return secrets
}

func TestBundleOfASecuredClusterHasNoSecret(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Secure: true, Controllers: 1, Brokers: 1, Set: []string{
		"broker.session.timeout.ms=60000", "delegation.token.secret.key=hunter2-key", "ssl.key.password=hunter2-store",
		"sasl.oauthbearer.jwks.endpoint.url=https://ann:hunter2-url@keys.example/jwks",
		`listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_bob="hunter2-plain";`,
	}})
	secrets := append(storedSecrets(t, c), "hunter2")
	skiff(t, c, "topic", "create", "orders")
	if _, err := c.Skiff("config", "set", "broker", "1", "ssl.keystore.password=hunter2-dynamic"); err == nil {
		t.Error("a dynamic config can hold a secret; the bundle must hide it")
	}
	for _, run := range []struct {
		flags []string
		want  map[string]string
	}{
		{nil, map[string]string{
			"history.json": "user ops", "doctor.json": "healthy", "topics.json": "orders",
			"quorum-101/config.json": "delegation.token.secret.key",
			"broker-1/config.json":   "https://(hidden)@keys.example",
			"broker-1/metrics.txt":   "go_goroutines", "quorum-101/status.json": "Leader",
		}},
		{[]string{"--bootstrap-server", c.BootstrapServers()[0], "--command-config", c.Secrets().PasswordConfig()},
			map[string]string{
				"topics.json": "orders", "broker-1/dynamic-config.json": "log.retention.ms", "output": "missing",
				"history.json": "user ops", // the file also has a certificate, and the broker names the quorum
			}},
	} {
		files := collectBundle(t, c, run.flags...)
		for name, text := range run.want {
			if !strings.Contains(files[name], text) {
				t.Errorf("%q: %s lacks %q\n%s", run.flags, name, text, files["output"])
			}
		}
		if found := leaks(files, secrets); len(found) > 0 {
			t.Errorf("%q: %q", run.flags, found)
		}
	}
}
