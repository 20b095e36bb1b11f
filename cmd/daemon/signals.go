package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"
)

// Signals returns a context that ends at the first SIGTERM or SIGINT, after which the process stops in order. A second one ends
// the process at once. SIGHUP does nothing but a log line: the Go runtime would end the process, and scripts for log rotation send it.
// The caller calls stop before it returns.
func Signals(logger hclog.Logger) (ctx context.Context, stop func()) {
	ctx, release := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	context.AfterFunc(ctx, release)
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP)
	done := make(chan struct{})
	go func() {
		for {
			select {
			case <-hangups:
				logger.Info("SIGHUP ignored", "hint", "the log goes to stderr; rotate its file with copytruncate, and restart the process to read its configuration again")
			case <-done:
				return
			}
		}
	}()
	return ctx, func() {
		release()
		signal.Stop(hangups)
		close(done)
	}
}
