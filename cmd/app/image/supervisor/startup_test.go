package supervisor

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/cmd/app/image/env"
	"github.com/skiffmq/skiff/cmd/app/node/config"
)

func TestContainerWaitsForItsOwnName(t *testing.T) {
	c := &Container{Config: &env.Container{Broker: &config.Broker{Listeners: []config.Listener{{}, {Host: "kafka"}}}}}
	for registered, want := range map[time.Duration]time.Duration{0: 0, 2 * time.Second: 2 * time.Second, time.Hour: waitLogInterval} {
		synctest.Test(t, func(t *testing.T) {
			begin := time.Now()
			c.awaitOwnNames(t.Context(), func(_ context.Context, host string) ([]string, error) {
				if host != "kafka" || time.Since(begin) < registered {
					return nil, errors.New("no such host")
				}
				return []string{"10.0.0.2"}, nil
			})
			if got := time.Since(begin); got != want {
				t.Errorf("with a name that resolves after %v, the wait took %v, want %v", registered, got, want)
			}
		})
	}
}
