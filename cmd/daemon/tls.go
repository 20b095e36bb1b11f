package daemon

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/security/tlsfiles"
)

// OpenTLS loads the certificates of a listener. The error is a [*config.ExitError].
func OpenTLS(settings tlsfiles.Config, logger hclog.Logger) (*tlsfiles.Store, error) {
	store, err := tlsfiles.Open(settings, logger)
	if err != nil {
		return nil, &config.ExitError{
			Code: config.ExitUsage, Err: err, Cause: fmt.Sprintf("TLS of listener %s: %v", settings.Listener, err),
			Fix: "correct the files, or the ssl.* and tls.* keys (docs/security.md)",
		}
	}
	return store, nil
}

// WatchTLS reloads the stores at their interval and on SIGHUP, until the caller calls stop.
func WatchTLS(stores tlsfiles.Set) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watchers sync.WaitGroup
	for _, store := range stores {
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP)
		watchers.Go(func() {
			defer signal.Stop(hangups)
			store.Watch(ctx, hangups)
		})
	}
	return func() {
		cancel()
		watchers.Wait()
	}
}
