package transport

import (
	"context"
	"errors"
	"net"
	"syscall"
)

// Locate dials a peer to learn its current address, which Refuses will then use.
func (l *Layer) Locate(ctx context.Context, peer PeerID) error {
	conn, err := l.dialAny(ctx, peer)
	if err != nil {
		return err
	}
	return conn.Close()
}

// Connect makes a plain connection to an address, without a handshake.
func (l *Layer) Connect(ctx context.Context, address string) (net.Conn, error) {
	return l.dial(ctx, address)
}

// Verify checks that the peer responds at an address that it has announced, and records the address.
func (l *Layer) Verify(ctx context.Context, peer PeerID, address string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn, err := l.dialOne(ctx, peer, address)
	if err != nil {
		return err
	}
	l.book.Announced(peer, address)
	return conn.Close()
}

// Refuses reports whether the peer's last working address returns ECONNREFUSED, which means that its process is gone. A
// timeout does not count. If no address has worked yet, all known addresses must refuse.
func (l *Layer) Refuses(ctx context.Context, peer PeerID) bool {
	addresses := l.book.Lookup(peer)
	if last := l.book.lastSeen(peer); last != "" {
		addresses = []string{last}
	}
	for _, address := range addresses {
		conn, err := l.dial(ctx, address)
		if err == nil {
			conn.Close()
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return false
		}
	}
	return len(addresses) > 0
}
