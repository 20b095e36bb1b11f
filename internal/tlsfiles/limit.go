package tlsfiles

import (
	"fmt"
	"net"
)

// handshakeBytesMax bounds what a client may send during the handshake. Package tls would buffer a certificate chain
// of 256 KiB for each unauthenticated connection. Java's limit is 32 KiB for each message.
const handshakeBytesMax = 64 << 10

// limitedConn is a socket whose reads fail after handshakeBytesMax bytes, until unlimited is set.
type limitedConn struct {
	net.Conn
	received  int
	unlimited bool
}

// Read implements net.Conn.
func (c *limitedConn) Read(p []byte) (int, error) {
	if c.unlimited {
		return c.Conn.Read(p)
	}
	if c.received == handshakeBytesMax {
		return 0, fmt.Errorf("the client's handshake is larger than %d bytes", handshakeBytesMax)
	}
	n, err := c.Conn.Read(p[:min(len(p), handshakeBytesMax-c.received)])
	c.received += n
	return n, err
}

// LimitReads returns a listener that reads at most 64 KiB from each connection. It bounds the handshakes of a server
// that uses [Store.ServerConfig]. The limit includes the data, so it suits only one small request per connection.
func LimitReads(l net.Listener) net.Listener { return limitedListener{l} }

type limitedListener struct{ net.Listener }

// Accept implements net.Listener.
func (l limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &limitedConn{Conn: conn}, nil
}
