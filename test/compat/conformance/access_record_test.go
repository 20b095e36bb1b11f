package conformance

import (
	"context"
	"flag"
	"net"
	"os"
	"testing"
	"time"
)

var recordAccess = flag.String("record-access", "", "address of the secured Kafka broker to record responses from")

// TestRecordAccess writes the golden file; record-access.sh runs it against Kafka.
func TestRecordAccess(t *testing.T) {
	if *recordAccess == "" {
		t.Skip("run `make record-kafka`")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	responses, err := AskAsEveryUser(ctx, Secured{
		Dial: func(ctx context.Context) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", *recordAccess)
		},
		AdminPassword: "admin-password",
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(accessGoldenFile, []byte(responses.Format()), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestProbesAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, p := range Probes() {
		if _, err := new(fixture).request(p.Key, 0, p.Body); err != nil || seen[p.Name()] {
			t.Errorf("%s: duplicate name %t, error %v", p.Name(), seen[p.Name()], err)
		}
		seen[p.Name()] = true
	}
}
