package loglimit

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestOneStackAMinuteIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		r := NewPanics(hclog.New(&hclog.LoggerOptions{Output: &log}))
		fail := func() {
			if err := r.Catch("Request", func() error { panic("no such thing") }); !errors.Is(err, ErrPanic) {
				t.Errorf("returned %v", err)
			}
		}
		for range 1000 {
			fail()
		}
		time.Sleep(stackInterval)
		fail()
		if n := strings.Count(log.String(), " [running"); n != 2 || !strings.Contains(log.String(), "suppressed=999") {
			t.Errorf("%d stacks, want 2, the second after 999 panics:\n%.2000s", n, &log)
		}
		if n := r.Count(); n != 1001 {
			t.Errorf("counted %d panics, want 1001", n)
		}
		if err := r.Catch("Request", func() error { return errors.ErrUnsupported }); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("returned %v", err)
		}
	})
}
