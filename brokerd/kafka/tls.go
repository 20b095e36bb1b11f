package kafka

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

const (
	// tlsBatchBytes is how much of a response is encrypted for one write to the socket. With tlsBatchSlack for the headers
	// of its TLS records, it fills a pooled buffer that fits into the processor's cache.
	tlsBatchBytes, tlsBatchSlack = 240 << 10, 16 << 10
	// alertTimeout bounds the delivery of a TLS alert to a client that is rejected.
	alertTimeout = time.Second
)

// handshakeFailureAlert is a TLS record with the fatal alert handshake_failure.
var handshakeFailureAlert = []byte{21, 3, 3, 0, 2, 2, 40}

// handshake runs the TLS handshake, if the listener has one.
func (c *conn) handshake(ctx context.Context) (err error) {
	if c.security == nil || c.security.TLS == nil {
		return nil
	}
	c.tlsSocket = &tlsSocket{Conn: c.nc}
	if c.tls, err = c.security.TLS.Accept(ctx, c.tlsSocket); err != nil {
		return c.handshakeFailed(err)
	}
	c.br.Reset(c.tls)
	if c.security.SASL == nil {
		c.authenticated(c.tls.Peer.Principal.String(), false)
	}
	return nil
}

// handshakeFailed returns the error with which the connection ends.
func (c *conn) handshakeFailed(err error) error {
	// A peer that disconnects or stays silent has not failed to authenticate. Health checks and the controller's probes do
	// that, and so does a follower whose partitions change.
	op, isNetwork := errors.AsType[*net.OpError](err)
	if isNetwork && (op.Op == "read" || op.Op == "write") || errors.Is(err, io.EOF) ||
		errors.Is(err, io.ErrUnexpectedEOF) || isTimeout(err) || c.server.draining.Err() != nil {
		return fmt.Errorf("%w: TLS handshake: %w", errGone, err)
	}
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && header.Conn != nil {
		return &authenticationError{"TLS", notTLS(header.RecordHeader[:])}
	}
	// A TLS 1.3 client sends its first request before it reads our alert. Closing now would make that write fail with a
	// reset, which hides the reason.
	if c.expectBytes(alertTimeout) == nil {
		_, _ = io.CopyN(io.Discard, c.nc, freeFrameBytes) // ends when the client closes
	}
	return &authenticationError{"TLS", err}
}

// errProxyProtocol is the cause if a load balancer sends a header of HAProxy's PROXY protocol.
var errProxyProtocol = errors.New("the connection begins with a PROXY protocol header, which Kafka listeners do not accept; turn that off on the load balancer")

// isProxyHeader reports whether a connection's first bytes are those of version 1 or 2 of the PROXY protocol.
func isProxyHeader(first []byte) bool {
	return bytes.HasPrefix(first, []byte("PROX")) || bytes.HasPrefix(first, []byte("\r\n\r\n"))
}

// notTLS returns the error for a connection whose first bytes are no TLS record.
func notTLS(first []byte) error {
	if isProxyHeader(first) {
		return errProxyProtocol
	}
	return errors.New("the client does not use TLS; set its security.protocol to SSL or SASL_SSL, and check that no proxy ends TLS before the broker")
}

// rejectTLS answers a TLS handshake on a listener without TLS, so that the client fails with a TLS error at once.
func (c *conn) rejectTLS() {
	if c.tls == nil && c.nc.SetWriteDeadline(time.Now().Add(alertTimeout)) == nil {
		_, _ = c.nc.Write(handshakeFailureAlert) // the connection is closed either way
	}
}

// send writes parts to the client, and modifies the slice. The connection must not be read meanwhile.
//
// Package tls makes one system call for each record of 16 KiB, and each can wake the client. So send collects
// the records and writes them in batches.
func (c *conn) send(parts net.Buffers) error {
	if c.tls == nil {
		_, err := parts.WriteTo(c.nc)
		return err
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	buf := c.server.buffers.get(min(size, tlsBatchBytes) + min(size, tlsBatchSlack))
	defer c.server.buffers.put(buf)
	defer c.tlsSocket.collect(nil)
	for len(parts) > 0 {
		var batch net.Buffers
		batch, parts = splitBuffers(parts, tlsBatchBytes)
		c.tlsSocket.collect(buf)
		if _, err := batch.WriteTo(c.tls); err != nil {
			return err
		}
		// Keep collecting, so that the alert of a concurrent Close cannot overtake these records.
		if _, err := c.nc.Write(c.tlsSocket.collect([]byte{})); err != nil {
			return err
		}
	}
	return nil
}

// tlsSocket is the socket as package tls sees it. It can collect writes in a buffer instead of sending them.
type tlsSocket struct {
	net.Conn
	// mu guards collected, because a reload of the CAs can close the connection from another goroutine.
	mu        sync.Mutex
	collected []byte
}

// collect makes Write append to buf, or write to the socket if buf is nil. It returns what was collected before.
func (s *tlsSocket) collect(buf []byte) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	buf, s.collected = s.collected, buf
	return buf
}

// Write implements net.Conn.
func (s *tlsSocket) Write(p []byte) (int, error) {
	s.mu.Lock()
	collecting := s.collected != nil
	if collecting {
		s.collected = append(s.collected, p...)
	}
	s.mu.Unlock()
	if collecting {
		return len(p), nil
	}
	// Package tls also writes during a read, to answer a key update. The deadline of the last response may have passed.
	if err := s.SetWriteDeadline(time.Now().Add(paceWindow)); err != nil {
		return 0, err
	}
	return s.Conn.Write(p)
}
