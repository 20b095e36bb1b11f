package kafka

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/wire"
)

// write sends the response to req. Once it is encoded, it counts in unsentResponses and no longer in the request's
// budget, so a client that reads slowly delays no other request.
func (c *conn) write(req request, resp kmsg.Response) error {
	buf := c.server.buffers.get(wire.ResponseSizeHint(resp))
	defer c.server.buffers.put(buf)
	var regions []*replica.Region
	parts, size := wire.EncodeResponse(buf, resp, req.header.CorrelationID, func(records *[]byte) int {
		r := c.records.placed[records]
		if r == nil {
			return 0
		}
		regions = append(regions, r)
		return r.Len()
	})
	if unbudgeted := max(cap(buf), size-c.records.used-c.records.placedBytes); unbudgeted > freeResponseBytes {
		unsent := &c.server.unsent
		if req.frame.budget == c.server.lanes.replication {
			unsent = &c.server.unsentToFollowers
		}
		defer unsent.remove(c)
		for _, oldest := range unsent.add(c, int64(unbudgeted), c.server.limits.AnswerBytesMax/unsentPart) {
			c.server.limited.Warn("connection closed: memory is low, and the client has not read a large response",
				"address", oldest.peer)
			_ = oldest.nc.Close() // its blocked write returns the error
		}
	}
	req.frame.release()
	if req.isProduce() { // the requests behind it in the pipeline still hold their memory
		defer c.closeWhenContended(req.frame.budget, slackMax)()
	}
	if err := c.nc.SetWriteDeadline(time.Now().Add(c.server.limits.transferTime(size))); err != nil {
		return errGone
	}
	if c.tls != nil && req.isProduce() {
		// The next request is read meanwhile, and a TLS read can write a key update. send would lose that record.
		_, err := parts.WriteTo(c.tls)
		return writeError(err)
	}
	for _, region := range regions {
		i := slices.IndexFunc(parts, func(part []byte) bool { return part == nil }) // a nil part stands for a region
		if err := c.writeParts(parts[:i]); err != nil {
			return err
		}
		if err := c.writeRegion(region); err != nil {
			return err
		}
		parts = parts[i+1:]
	}
	return c.writeParts(parts)
}

// writeRegion writes one region. A read error ends the connection, because the response has already promised the bytes.
func (c *conn) writeRegion(region *replica.Region) error {
	c.server.counters.sendfileBytes.Add(int64(region.Len()))
	c.lastRegions.Add(region)
	for region.Len() > 0 {
		err := c.writePiece(func() error { return region.Send(c.nc.(*net.TCPConn), paceBytes) })
		if errors.Is(err, replica.ErrStorage) {
			return err
		}
		if err != nil {
			return writeError(err)
		}
	}
	return nil
}

// writeParts writes bytes of a response.
func (c *conn) writeParts(parts net.Buffers) error {
	for len(parts) > 0 {
		var piece net.Buffers
		piece, parts = splitBuffers(parts, paceBytes)
		if err := c.writePiece(func() error { return c.send(piece) }); err != nil {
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

// writePiece runs a write of up to paceBytes of a response. If that takes longer than paceWindow while other fetches
// wait for the memory that this response holds, it closes the connection. A slow client that delays no other client is
// left alone: the Java consumer, for example, may not read its socket while the application processes records.
func (c *conn) writePiece(write func() error) error {
	if c.records.leased > 0 {
		defer c.closeWhenContended(c.records.budget, paceWindow)()
	}
	return write()
}

// closeWhenContended closes the connection if a write takes longer than patience, and another request then has to wait
// for b. The caller must call written after the write.
func (c *conn) closeWhenContended(b *budget, patience time.Duration) (written func()) {
	done := make(chan struct{})
	timer := time.AfterFunc(patience, func() {
		if b.awaitContention(time.Second, done) {
			c.server.limited.Warn("connection closed: memory is low, and the client reads its responses too slowly",
				"address", c.peer)
			_ = c.nc.Close() // the blocked write returns the error
		}
	})
	return func() {
		timer.Stop()
		close(done)
	}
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
