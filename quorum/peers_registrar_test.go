package quorum

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestPersistentRegistrationFailureWarnsOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		node := &local{
			cfg:    Config{Advertised: Endpoint{Host: "c1", Port: 9093}},
			logger: hclog.New(&hclog.LoggerOptions{Output: &log}),
		}
		r := newRegistrar(registrarConfig{local: node, peers: &peers{peersConfig: peersConfig{local: node}}})
		failFor := func(d time.Duration, want int) {
			t.Helper()
			for range d / time.Second {
				r.failed(errNoLeader)
				time.Sleep(time.Second)
			}
			if got := strings.Count(log.String(), "[WARN]"); got != want {
				t.Fatalf("%d warnings, want %d:\n%s", got, want, log.String())
			}
		}
		failFor(registerWarnAfter/2, 0)
		failFor(2*registerWarnAfter, 1)
		r.resolved()
		failFor(2*registerWarnAfter, 2)
	})
}
