package console

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/net/netutil"

	"github.com/skiffmq/skiff/internal/connlimit"
	"github.com/skiffmq/skiff/internal/loglimit"
)

const (
	// connectionsMax leaves room for requests when all streams are open. A browser opens at most six connections.
	connectionsMax = 8 * streamsMax
	// strangersMax and headerBytesMax bound the memory that clients without a login control, because a header of 4 bytes
	// takes about 100. The longest group id fits, unless much of it must be escaped.
	strangersMax, headerBytesMax = streamsMax, 32 << 10
	readTimeout                  = 10 * time.Second
	// writeTimeout is how long a browser may take to read a response.
	writeTimeout = 30 * time.Second
	idleTimeout  = time.Minute
	// shutdownGrace is how long requests may run once the console stops.
	shutdownGrace = time.Second
)

// Serve calls Run, and answers the requests on listener until ctx ends. It fails at once if [Access.Check] does.
func (c *Console) Serve(ctx context.Context, listener net.Listener, access Access) error {
	if _, err := access.Check(listener.Addr()); err != nil {
		return err
	}
	access.Logger = cmp.Or(access.Logger, hclog.NewNullLogger())
	strangers := strangers{connlimit.NewQueue(connlimit.Limits{Total: strangersMax})}
	gate, err := c.gate(access, strangers.admit)
	if err != nil {
		return err
	}
	defer gate.Close()
	ctx, cancel := context.WithCancel(ctx)
	server := &http.Server{
		ConnState: strangers.track, ConnContext: withConn,
		ErrorLog: log.New(serverLog{loglimit.New(access.Logger, loglimit.DefaultInterval)}, "", 0),
		Handler:  gate, BaseContext: func(net.Listener) context.Context { return ctx }, MaxHeaderBytes: headerBytesMax,
		ReadTimeout: readTimeout, WriteTimeout: c.cfg.Timeout + writeTimeout, IdleTimeout: idleTimeout,
	}
	var all sync.WaitGroup
	all.Go(func() { c.Run(ctx) })
	all.Go(func() { c.cluster.ReloadCertificates(ctx) })
	if listener = netutil.LimitListener(listener, connectionsMax); access.TLS != nil {
		listener = tls.NewListener(listener, access.TLS.ServerConfig("http/1.1"))
		all.Go(func() { access.TLS.Watch(ctx, nil) })
	}
	all.Go(func() {
		<-ctx.Done()
		grace, stop := context.WithTimeout(context.WithoutCancel(ctx), shutdownGrace)
		defer stop()
		if server.Shutdown(grace) != nil {
			_ = server.Close() // browsers open connections ahead of time, and leave them unused
		}
	})
	err = server.Serve(listener)
	cancel()
	all.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// strangers limits the connections that are not serving an admitted request. Clients without a login could otherwise
// hold all connections open.
type strangers struct{ queue *connlimit.Queue }

type connKey struct{}

func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// track is the server's ConnState hook.
func (s strangers) track(conn net.Conn, state http.ConnState) {
	if state == http.StateActive {
		return
	}
	if s.queue.Remove(conn); state != http.StateNew && state != http.StateIdle {
		return
	}
	old := s.queue.Add(conn, false)
	if encrypted, ok := old.(*tls.Conn); ok {
		old = encrypted.NetConn() // the closing alert could block
	}
	if old != nil {
		_ = old.Close() // its goroutine sees the error of its next read
	}
}

// admit keeps the connection of a request open until the response is complete.
func (s strangers) admit(r *http.Request) {
	if conn, ok := r.Context().Value(connKey{}).(net.Conn); ok {
		s.queue.Remove(conn)
	}
}

// serverLog limits the log of package http, because every client can cause a failed handshake.
type serverLog struct{ logger loglimit.Logger }

func (l serverLog) Write(line []byte) (int, error) {
	if text := strings.TrimSpace(string(line)); strings.Contains(text, "TLS handshake error") {
		l.logger.Warn("TLS handshake failed", "error", text)
	} else {
		l.logger.Error("HTTP server error", "error", text)
	}
	return len(line), nil
}
