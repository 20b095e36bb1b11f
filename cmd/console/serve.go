package console

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"golang.org/x/net/netutil"
)

const (
	// connectionsMax leaves room for requests when all streams are open. A browser opens at most six connections.
	connectionsMax = 8 * streamsMax
	// headerBytesMax fits the longest group id, which has 32,767 bytes, as an escaped path and again as the referrer.
	headerBytesMax = 256 << 10
	readTimeout    = 10 * time.Second
	// writeTimeout is how long a browser may take to read a response.
	writeTimeout = 30 * time.Second
	idleTimeout  = time.Minute
	// shutdownGrace is how long requests may run once the console stops.
	shutdownGrace = time.Second
)

// Serve calls Run, and answers the requests on listener until ctx ends. handler is the console, or wraps it.
func (c *Console) Serve(ctx context.Context, listener net.Listener, handler http.Handler) error {
	ctx, cancel := context.WithCancel(ctx)
	server := &http.Server{
		Handler: handler, BaseContext: func(net.Listener) context.Context { return ctx }, MaxHeaderBytes: headerBytesMax,
		ReadTimeout: readTimeout, WriteTimeout: c.cfg.Timeout + writeTimeout, IdleTimeout: idleTimeout,
	}
	var all sync.WaitGroup
	all.Go(func() { c.Run(ctx) })
	all.Go(func() {
		<-ctx.Done()
		grace, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer stop()
		if server.Shutdown(grace) != nil {
			_ = server.Close() // browsers open connections ahead of time, and leave them unused
		}
	})
	err := server.Serve(netutil.LimitListener(listener, connectionsMax))
	cancel()
	all.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}
