package kafka

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

// resetOnClose chooses whether closing the connection sends a TCP reset instead of a normal end of stream.
//
// Kafka closes a connection at its first request if the client lacks SASL. So franz-go treats an end of stream there as
// a configuration error, and fails all buffered records. It retries after a reset. A new connection therefore ends with
// a reset if the broker stops before its first response, not counting ApiVersions. The option is set in advance, so
// that it also works when the process is killed.
// It is cleared before that response, because a reset discards unsent bytes.
func (c *conn) resetOnClose(reset bool) {
	tcp, ok := c.nc.(*net.TCPConn)
	if !ok || c.resets == reset {
		return
	}
	c.resets = reset
	linger := -1 // the system's default
	if reset {
		linger = 0
	}
	if err := tcp.SetLinger(linger); err != nil {
		c.server.logger.Trace("cannot set SO_LINGER", "client", c.peer, "error", err)
	}
}

// close closes the connection. Only a shutdown resets it: a client that was rejected has no reason to retry at once.
func (c *conn) close() {
	if c.server.draining.Err() == nil {
		c.resetOnClose(false)
	}
	if c.tls != nil {
		if c.resets {
			_ = c.nc.Close() // first, because the closing alert of TLS would be a normal end of stream
		}
		_ = c.tls.Close()
	}
	_ = c.nc.Close() // Shutdown may have closed it already
}

// abandoned reports whether the client has already closed the connection. It does not block, and it cannot see past
// bytes that are still in the socket.
//
// A broker that resumes after a pause finds requests whose clients gave up and may have made newer changes through
// another broker. The controller rejects such a request if the pause got the broker fenced (controller.RefuseLate).
// This check also covers shorter pauses, and requests that are not forwarded, such as DeleteRecords.
func (c *conn) abandoned() bool {
	socket, ok := c.nc.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return true
	}
	closed := false
	err = raw.Control(func(fd uintptr) {
		n, _, err := unix.Recvfrom(int(fd), make([]byte, 1), unix.MSG_PEEK|unix.MSG_DONTWAIT)
		closed = n == 0 && err == nil || errors.Is(err, unix.ECONNRESET)
	})
	return closed || err != nil
}

// discoveryKeys are the APIs with which clients find leaders, coordinators and brokers.
var discoveryKeys = []kmsg.Key{kmsg.Metadata, kmsg.FindCoordinator, kmsg.DescribeCluster}

// checkOutdated ends a connection that asks for metadata while a hung disk blocks it. No error code makes clients ask
// another broker, but a closed connection does.
// The first such request is served, because the client may have no other address.
func (c *conn) checkOutdated(req request) error {
	discovers := slices.Contains(discoveryKeys, kmsg.Key(req.header.Key))
	again := discovers && c.discovered
	c.discovered = c.discovered || discovers
	if (again || req.api.alters) && c.server.config.Replicas.Outdated() {
		return fmt.Errorf("%w: a hung disk blocks the metadata", errGone)
	}
	return nil
}

// CloseConnections closes all open connections, so that clients stop waiting for a hung disk. It does not block.
func (s *Server) CloseConnections() {
	s.eachConn(func(c *conn) {
		go func() { _ = c.nc.Close() }() // Close waits for a sendfile, which may hang too
	})
}
