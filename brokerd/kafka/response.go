package kafka

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/kafka/wire"
)

// write sends a response.
func (c *conn) write(resp kmsg.Response, correlationID int32) error {
	buf := c.server.buffers.get(wire.ResponseSizeHint(resp))
	defer c.server.buffers.put(buf)
	parts, size := wire.EncodeResponse(buf, resp, correlationID)
	if unbudgeted := max(cap(buf), size-c.records.used); unbudgeted > freeResponseBytes {
		defer c.server.unsent.remove(c)
		for _, oldest := range c.server.unsent.add(c, int64(unbudgeted), c.server.limits.AnswerBytesMax/unsentPart) {
			c.server.limited.Warn("connection closed: memory is low, and the client has not read a large response", "address", oldest.peer())
			_ = oldest.nc.Close() // its blocked write returns the error
		}
	}
	if err := c.nc.SetWriteDeadline(time.Now().Add(c.server.limits.transferTime(size))); err != nil {
		return errGone
	}
	if c.tls != nil && resp.Key() == kmsg.Produce.Int16() {
		// The next request is read meanwhile, and a TLS read can write a key update. send would lose that record.
		_, err := parts.WriteTo(c.tls)
		return writeError(err)
	}
	for len(parts) > 0 {
		var piece net.Buffers
		piece, parts = splitBuffers(parts, paceBytes)
		if err := c.writePiece(piece); err != nil {
			return writeError(err)
		}
	}
	return nil
}

// writeError marks a failed write as the normal end of a connection. It returns nil for nil.
func writeError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: write: %w", errGone, err)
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
	return c.send(piece)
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
	c.server.limited.Warn("connection closed: memory is low, and the client reads its fetch response too slowly", "address", c.peer())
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

// unsentPart is the fraction (1/n) of Limits.AnswerBytesMax that limits unsentResponses.
const unsentPart = 4

// unsentResponses limits the large responses that are being written, not counting fetched records (I20). Their size is
// known only after they are built, so they cannot wait for a budget. The oldest ones are dropped instead.
type unsentResponses struct {
	// mu guards the following. list is sorted by age, oldest first.
	mu    sync.Mutex
	list  []unsentResponse
	bytes int64
}

type unsentResponse struct {
	conn  *conn
	bytes int64
}

// add counts the response of c, and returns the other connections that the caller must close to stay within limit.
func (u *unsentResponses) add(c *conn, bytes, limit int64) (dropped []*conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for u.bytes += bytes; u.bytes > limit && len(u.list) > 0; u.list = slices.Delete(u.list, 0, 1) {
		dropped = append(dropped, u.list[0].conn)
		u.bytes -= u.list[0].bytes
	}
	u.list = append(u.list, unsentResponse{c, bytes})
	return dropped
}

// remove undoes add, unless the response was dropped.
func (u *unsentResponses) remove(c *conn) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if i := slices.IndexFunc(u.list, func(r unsentResponse) bool { return r.conn == c }); i >= 0 {
		u.bytes -= u.list[i].bytes
		u.list = slices.Delete(u.list, i, i+1)
	}
}
