package sleep

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleepEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if slept := For(ctx, 2*time.Second); !slept || time.Since(start) != 2*time.Second {
			t.Errorf("the first sleep returned %t after %v, want true after 2s", slept, time.Since(start))
		}
		if slept := For(ctx, 2*time.Second); slept || time.Since(start) != 3*time.Second {
			t.Errorf("the second sleep returned %t after %v, want false after 3s", slept, time.Since(start))
		}
	})
}
