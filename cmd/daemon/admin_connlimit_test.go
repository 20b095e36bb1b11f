package daemon

import (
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
	large := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "large", Help: "More than the buffers of a socket hold."}, []string{"l"})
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
	says := []string{"", "GET /livez", "GET /livez HTTP/1.1\r\nHost: localhost\r\n"}
	for i := range 1000 {
		text := says[i%len(says)]
		if i%100 == 0 {
			text = "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"
		}
		conn, err := net.Dial("tcp", s.Addr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprint(conn, text)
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
