package daemon

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The server stays responsive with 1,000 connections that send nothing, send half a request, or never read.
func TestAFloodLeavesTheAdminPortToOthers(t *testing.T) {
	registry := prometheus.NewRegistry()
	large := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "large", Help: "More than the buffers of a socket hold."},
		[]string{"l"})
	for i := range 40 {
		large.WithLabelValues(fmt.Sprint(i, strings.Repeat("x", 100_000))).Set(1)
	}
	registry.MustRegister(large)
	listeners, err := Listen([]string{"127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	s := Serve(listeners[0], Admin{Registry: registry})
	defer s.http.Close()
	send := func(text string) net.Conn {
		conn, err := net.Dial("tcp", s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		fmt.Fprint(conn, text)
		return conn
	}
	says := []string{"", "GET /livez", "GET /livez HTTP/1.1\r\nHost: localhost\r\n"}
	for i := range 1000 {
		send(says[i%len(says)])
	}
	// The server computes four pages at a time, and refuses a fifth. So each slow reader waits until its page is ready.
	for range 4 {
		line, err := bufio.NewReader(send("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")).ReadString('\n')
		if !strings.Contains(line, "200 OK") {
			t.Fatalf("a slow reader got %q, %v", line, err)
		}
	}
	for _, path := range []string{"/livez", "/metrics"} {
		if code, _ := get(t, "http://"+s.Addr()+path); code != http.StatusOK {
			t.Errorf("%s: %d", path, code)
		}
	}
	for deadline := time.Now().Add(20 * time.Second); s.limiter.waiting.Len() > waitingMax; {
		if time.Now().After(deadline) {
			t.Fatalf("%d connections wait, at most %d may", s.limiter.waiting.Len(), waitingMax)
		}
	}
}
