// Package bare moves the bytes of a replicated log and does nothing else, so its cost is a limit for any broker.
//
// A leader reads a batch from its socket, writes it to the partition's file, and sends it to two followers. They write
// it too, and the client gets its acknowledgement after theirs. Consumers are served with sendfile. There are no
// checksums, indexes, offsets, syncs or failures. A connection begins with a [Stream], which fixes the size of all its
// messages, so requests need no parsing.
//
// The server needs Linux, and a process of its own with [Environment].
package bare

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// Stream describes all requests of a connection. Each request has one batch for each of its partitions.
type Stream struct {
	// Fetch selects reading. A request is then one byte, and the response has the next BatchBytes of each partition. The
	// server starts again at the end of a file.
	Fetch bool
	// The partitions are First, First+Step, and so on, Count in all. A stream that writes replaces their files.
	First, Step, Count int32
	BatchBytes         int32
	// Followers are the loopback ports of the other replicas, or 0.
	Followers [2]int32
}

// Conn is a client's connection. It is not safe for concurrent use.
type Conn struct {
	net.Conn
	request, response []byte
}

// Dial opens a stream to the server on a loopback port. It returns when all replicas have opened their files.
func Dial(port int32, s Stream) (*Conn, error) {
	conn, err := dial(port, s)
	if err != nil {
		return nil, err
	}
	c := &Conn{Conn: conn, request: make([]byte, s.Count*s.BatchBytes), response: make([]byte, 1)}
	for i := range c.request {
		c.request[i] = byte(i % 251) // untouched memory is one shared page, which is unrealistically cheap to copy
	}
	if s.Fetch {
		c.request, c.response = c.response, c.request
	}
	return c, nil
}

func dial(port int32, s Stream) (*net.TCPConn, error) {
	conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: int(port)})
	if err != nil {
		return nil, err
	}
	if err = binary.Write(conn, binary.BigEndian, s); err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err != nil {
		_ = conn.Close() // err is the more useful error
		return nil, fmt.Errorf("open a stream on port %d: %w", port, err)
	}
	return conn, nil
}

// Send sends a request. Several may be in flight.
func (c *Conn) Send() error {
	_, err := c.Write(c.request)
	return err
}

// Receive reads the response to the oldest request. The result is valid until the next call.
func (c *Conn) Receive() ([]byte, error) {
	_, err := io.ReadFull(c, c.response)
	return c.response, err
}
