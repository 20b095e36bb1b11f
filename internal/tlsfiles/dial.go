package tlsfiles

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
)

// Dial opens a TCP connection to address and does the client's handshake, for a Kafka client library. If the server
// stops during the handshake, the error is a failed dial, which the library retries with another server.
func (s *Store) Dial(ctx context.Context, address string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	conn, err := (&tls.Dialer{Config: s.ClientConfig(host)}).DialContext(ctx, "tcp", address)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: os.ErrDeadlineExceeded}
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return conn, Explain(err)
}
