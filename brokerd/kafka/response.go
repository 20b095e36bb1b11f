package kafka

import (
	"fmt"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/wire"
)

// write sends a response.
func (c *conn) write(resp kmsg.Response, correlationID int32) error {
	buf := c.server.buffers.get(wire.ResponseSizeHint(resp))
	defer c.server.buffers.put(buf)
	parts, size := wire.EncodeResponse(buf, resp, correlationID)
	if err := c.nc.SetWriteDeadline(time.Now().Add(c.server.limits.transferTime(size))); err != nil {
		return errGone
	}
	for len(parts) > 0 {
		var piece net.Buffers
		piece, parts = splitBuffers(parts, paceBytes)
		if err := c.writePiece(piece); err != nil {
			return fmt.Errorf("%w: write: %w", errGone, err)
		}
	}
	return nil
}

// writePiece writes up to paceBytes of a response. If that takes longer than paceWindow while other fetches wait for the
// memory that this response holds, it closes the connection. A slow client that delays no other client is left alone: the
// Java consumer, for example, may not read its socket while the application processes records.
func (c *conn) writePiece(piece net.Buffers) error {
	if c.records.leased > 0 {
		shared, written := c.records.budget, make(chan struct{})
		defer close(written)
		defer time.AfterFunc(paceWindow, func() { c.closeWhenContended(shared, written) }).Stop()
	}
	_, err := piece.WriteTo(c.nc)
	return err
}

// closeWhenContended closes the connection as soon as another fetch has to wait for b, unless written is closed first.
func (c *conn) closeWhenContended(b *budget, written <-chan struct{}) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	before, waiting := b.waitCount()
	for total := before; total == before && !waiting; total, waiting = b.waitCount() {
		select {
		case <-tick.C:
		case <-written:
			return
		}
	}
	c.server.limited.Warn("connection closed: client reads its fetch response too slowly and memory is short", "address", c.peer())
	_ = c.nc.Close() // the blocked write returns the error
}

// splitBuffers returns the first n bytes of parts and the remainder. It modifies parts.
func splitBuffers(parts net.Buffers, n int) (head, tail net.Buffers) {
	for i, part := range parts {
		if len(part) > n {
			head = append(parts[:i:i], part[:n])
			parts[i] = part[n:]
			return head, parts[i:]
		}
		n -= len(part)
	}
	return parts, nil
}
