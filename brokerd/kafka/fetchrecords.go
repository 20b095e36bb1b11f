package kafka

import (
	"context"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

const (
	// freeResponseBytes is the size of the one buffer that a fetch gets without using the budget. Consumers of small
	// record batches therefore keep running when the budget is exhausted.
	freeResponseBytes = 64 << 10
	// followerPart is the fraction (1/n) of Limits.AnswerBytesMax that is set aside for followers. With one shared
	// budget, slow consumers could stall replication and every producer with acks=all.
	followerPart = 4
	// regionFetchVersion is the first version of Fetch that gets regions. A region can have empty batches if its topic
	// was once compacted. kafka-go fails on two of them in a row, and its readers use version 10 at most.
	regionFetchVersion = 11
)

// prepareRecords chooses how the records of a fetch reach the socket. There are two ways:
//
//   - Buffers work for every fetch. TLS needs the records in memory, and followers have a budget of their own.
//   - A region stays in its segment file, and sendfile(2) passes it to a consumer's plain TCP socket without a copy.
//
// A fetch that may get regions still gets buffers for a read that a region cannot hold; see partlog.ReadRequest.
func (c *conn) prepareRecords(ask *replica.FetchRequest, version int16) {
	c.records = responseRecords{conn: c, budget: c.server.consumerRecords}
	ask.Buffers = &c.records
	if ask.IsFollower() {
		c.records.budget = c.server.followerRecords
	} else if _, isTCP := c.nc.(*net.TCPConn); isTCP && c.tls == nil && version >= regionFetchVersion {
		ask.KeepRegion = func(r *replica.Region) { c.records.regions = append(c.records.regions, r) }
	}
}

// responseRecords holds the records of one Fetch response until they are written to the socket. It implements
// replica.Buffers. The connection's goroutine owns it.
//
// While the budget is less than half used, a fetch gets all the memory it asks for. Above that, it gets only enough for
// one record batch, and when the budget is full it waits in line. Under pressure, responses become smaller first and
// slower second (docs/internals/design/limits.md#responses).
type responseRecords struct {
	conn   *conn
	budget *budget
	// size is the size of all records in the response.
	size int

	// lease is nil until the response needs more than freeResponseBytes.
	lease *lease
	// leased is the size of the lease, and used the total capacity of bufs.
	leased, used int
	bufs         [][]byte
	// spare is the unused end of the last buffer. Small reads from many partitions share one buffer.
	spare []byte

	// regions are open until Release. They need no memory.
	regions []*replica.Region
	// placed maps a records field of the response to the region that is sent in its place. placedBytes is their size.
	placed      map[*[]byte]*replica.Region
	placedBytes int
}

// put makes the records of a result those of its response entry.
func (m *responseRecords) put(out *kmsg.FetchResponseTopicPartition, r *replica.FetchResult) {
	m.size += r.Size()
	if r.Region != nil {
		if m.placed == nil {
			m.placed = map[*[]byte]*replica.Region{}
		}
		m.placed[&out.RecordBatches], m.placedBytes = r.Region, m.placedBytes+r.Size()
	} else if len(r.Records) > 0 {
		out.RecordBatches = r.Records
	}
}

// Get implements replica.Buffers.
func (m *responseRecords) Get(least, most int) []byte {
	switch {
	case len(m.spare) >= most, m.addBuffer(most):
	case len(m.spare) >= least, m.addBuffer(least):
	default:
		return nil
	}
	n := min(most, len(m.spare))
	buf := m.spare[:n:n]
	m.spare = m.spare[n:]
	return buf
}

// addBuffer replaces spare with a buffer of at least n bytes, and reports whether the budget allowed it.
func (m *responseRecords) addBuffer(n int) bool {
	n = m.conn.server.buffers.capacity(max(n, freeResponseBytes))
	if missing := m.used + n - m.leased - freeResponseBytes; missing > 0 {
		if !m.openLease().growIfPlenty(int64(missing)) {
			return false
		}
		m.leased += missing
	}
	m.spare = m.conn.server.buffers.get(n)[:n]
	m.bufs, m.used = append(m.bufs, m.spare), m.used+n
	return true
}

// Reserve implements replica.Buffers.
func (m *responseRecords) Reserve(ctx context.Context, n int) error {
	n = m.conn.server.buffers.capacity(n)
	if !m.openLease().growNow(int64(n)) {
		m.conn.refuse("request waits for memory", "request", "Fetch", "bytes", n, "limit", m.budget.total)
		if err := m.lease.await(ctx); err != nil {
			return err
		}
	}
	m.leased += n
	return nil
}

// Release implements replica.Buffers.
func (m *responseRecords) Release() {
	for _, buf := range m.bufs {
		m.conn.server.buffers.put(buf)
	}
	for _, r := range m.regions {
		r.Close()
	}
	if m.lease != nil {
		m.lease.release()
	}
	*m = responseRecords{conn: m.conn, budget: m.budget}
}

func (m *responseRecords) openLease() *lease {
	if m.lease == nil {
		m.lease = m.budget.open(m.conn.origin)
	}
	return m.lease
}
