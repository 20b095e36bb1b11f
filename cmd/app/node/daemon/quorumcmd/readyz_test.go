package quorumcmd_test

import (
	"io"
	"net/http"
	"regexp"
	"testing"
)

func TestReadyzNamesAPeerThatDoesNotResolve(t *testing.T) {
	ps := startThree(t)
	for _, p := range ps {
		p.Kill()
	}
	// The resolver rejects an empty label without asking a DNS server.
	alone := run(t, 101, ps[0].dir, "127.0.0.1:0", "--peer", "102@c2..invalid:9093")
	want := regexp.MustCompile(`\[-\]quorum failed: .*peer 102 unreachable[^;]*c2\.\.invalid: no such host`)
	alone.Await(t, "the peer and the reason", func() bool {
		resp, err := http.Get("http://" + alone.admin + "/readyz?verbose")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return err == nil && resp.StatusCode == http.StatusServiceUnavailable && want.Match(body)
	})
}
