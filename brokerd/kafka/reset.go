package kafka

import "net"

// resetOnClose chooses whether closing the connection sends a TCP reset instead of a normal end of stream.
//
// Kafka closes a connection at its first request if the client lacks SASL. So franz-go treats an end of stream there as
// a configuration error, and fails all buffered records. It retries after a reset. A new connection therefore ends with
// a reset if the broker stops before its first response, not counting ApiVersions. The option is set in advance, so that
// it also works when the process is killed. It is cleared before that response, because a reset discards unsent bytes.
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
