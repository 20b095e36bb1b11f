package loglimit

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestEachMessageIsLoggedOncePerInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		base := hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true})
		log := New(base, time.Second)
		for i := range 3 {
			log.Warn("a", "i", i)
			log.To(base.Named("derived")).Warn("a")
			log.WarnKind("other", "a")
			log.Error("b")
		}
		time.Sleep(time.Second)
		log.Warn("a")
		const want = "[WARN]  a: i=0\n[WARN]  a\n[ERROR] b\n[WARN]  a: suppressed=5\n"
		if out.String() != want {
			t.Errorf("logged:\n%s\nwant:\n%s", &out, want)
		}
	})
}
