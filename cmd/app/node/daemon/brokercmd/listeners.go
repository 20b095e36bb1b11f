package brokercmd

import (
	"errors"
	"net"
	"strings"
	"sync"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// secureListeners adds TLS and SASL to the listeners of out, and TLS to its connections to the quorum.
// It returns the certificates that it has loaded.
func secureListeners(cfg *config.Broker, out *brokerd.Config, logger hclog.Logger) (stores tlsfiles.Set, err error) {
	if out.ControllerTLS, err = daemon.OpenControllerTLS(cfg.Node, principal.Broker, logger); err != nil {
		return nil, err
	}
	stores = tlsfiles.NewSet(out.ControllerTLS)
	out.InterBrokerSASL = cfg.InterBrokerSASL
	for i, settings := range cfg.Security {
		l := &out.Listeners[i]
		l.Exposed = settings.Exposed
		l.Security = kafka.ListenerSecurity{SessionMax: settings.SessionMax, FailureDelay: settings.FailureDelay, SASLBytesMax: int(settings.SASLBytesMax)}
		if settings.SASL != nil {
			l.Security.SASL = sasl.NewServer(*settings.SASL, logger.With("listener", l.Name))
		}
		if settings.TLS != nil {
			if l.Security.TLS, err = daemon.OpenTLS(*settings.TLS, logger); err != nil {
				return nil, err
			}
			stores = append(stores, l.Security.TLS)
		}
	}
	return stores, nil
}

// listen binds a listener of the broker. For the host "localhost" it binds both 127.0.0.1 and ::1, because clients
// disagree on what the name means. For example, librdkafka and Node.js may try ::1 first, and net.Listen binds only
// 127.0.0.1.
func listen(address string) (net.Listener, error) {
	port, isLocalhost := strings.CutPrefix(address, "localhost:")
	if !isLocalhost {
		return net.Listen("tcp", address)
	}
	v4, err := net.Listen("tcp", "127.0.0.1:"+port)
	if err != nil {
		return nil, err
	}
	// Use the port that IPv4 got, which differs from the requested one for port 0.
	v6, err := net.Listen("tcp", strings.Replace(v4.Addr().String(), "127.0.0.1", "[::1]", 1))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, errors.Join(err, v4.Close()) // some clients would reach the other process
	}
	if err != nil {
		return v4, nil //nolint:nilerr // the machine has no IPv6, so its clients use IPv4
	}
	return newDualListener(v4, v6), nil
}

// dualListener accepts connections from two listeners.
type dualListener struct {
	v4, v6   net.Listener
	accepted chan acceptResult
	closed   chan struct{}
	once     sync.Once // closes closed
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func newDualListener(v4, v6 net.Listener) *dualListener {
	d := &dualListener{v4: v4, v6: v6, accepted: make(chan acceptResult), closed: make(chan struct{})}
	go d.forward(v4)
	go d.forward(v6)
	return d
}

// forward passes connections and errors to Accept until Close. The channel is unbuffered, so the loop cannot spin on
// an error faster than the caller retries.
func (d *dualListener) forward(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case d.accepted <- acceptResult{conn, err}:
		case <-d.closed:
			if err == nil {
				conn.Close()
			}
			return
		}
	}
}

// Accept returns the next connection of either listener.
func (d *dualListener) Accept() (net.Conn, error) {
	select {
	case r := <-d.accepted:
		return r.conn, r.err
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

// Addr returns the IPv4 address.
func (d *dualListener) Addr() net.Addr { return d.v4.Addr() }

// Close closes both listeners.
func (d *dualListener) Close() error {
	d.once.Do(func() { close(d.closed) })
	return errors.Join(d.v4.Close(), d.v6.Close())
}
