package daemon

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hashicorp/go-hclog"
)

// Signals returns a context that is cancelled by the first SIGTERM or SIGINT. A second signal kills the process. The
// caller must call stop.
//
// SIGHUP only reloads certificates ([WatchTLS]). Log rotation scripts send it too, and Go's default is to exit.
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
				logger.Info("SIGHUP received, reloading only TLS certificates", "fix", "the log goes to stderr; rotate its file with copytruncate, and restart the process to read its configuration again")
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
