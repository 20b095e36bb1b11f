package kafka

import (
	"context"
	"errors"
	"net"
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
)

const (
	// freeResponseBytes is the size of the one buffer that a fetch gets without using the budget. Consumers of small
	// record batches therefore keep running when the budget is exhausted.
	freeResponseBytes = 64 << 10
	// followerPart is the fraction (1/n) of Limits.AnswerBytesMax that is set aside for followers. With one shared budget,
	// slow consumers could stall replication and every producer with acks=all.
	followerPart = 4
)

// fetchMemory holds the records of one Fetch response until they are written to the socket. It implements
// replica.Buffers. The connection's goroutine owns it.
//
// While the budget is less than half used, a fetch gets all the memory it asks for. Above that, it gets only enough for
// one record batch, and when the budget is full it waits in line. Under pressure, responses become smaller first and
// slower second (docs/internals/design/limits.md#responses).
type fetchMemory struct {
	pool   *buffers
	budget *budget
	origin netip.Prefix
	conn   *conn

	// lease is nil until the response needs more than freeResponseBytes.
	lease *lease
	// leased is the size of the lease, and used the total capacity of bufs.
	leased, used int
	bufs         [][]byte
	// spare is the unused end of the last buffer. Small reads from many partitions share one buffer.
	spare []byte

	// regions are open until Release. They need no memory.
	regions []*replica.Region
	// placed has the regions of the response, by the records field that each stands for. placedBytes is their size.
	placed      map[*[]byte]*replica.Region
	placedBytes int
}

// keepRegion is replica.FetchRequest.KeepRegion.
func (m *fetchMemory) keepRegion(r *replica.Region) { m.regions = append(m.regions, r) }

// place makes a region the records of a response entry.
func (m *fetchMemory) place(r *replica.Region, out *kmsg.FetchResponseTopicPartition) {
	if m.placed == nil {
		m.placed = map[*[]byte]*replica.Region{}
	}
	m.placed[&out.RecordBatches], m.placedBytes = r, m.placedBytes+r.Len()
}

// sizeOf returns the size of the records in the response, with its regions.
func (m *fetchMemory) sizeOf(resp *kmsg.FetchResponse) int { return recordBytes(resp) + m.placedBytes }

// Get implements replica.Buffers.
func (m *fetchMemory) Get(least, most int) []byte {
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
func (m *fetchMemory) addBuffer(n int) bool {
	n = m.pool.capacity(max(n, freeResponseBytes))
	if missing := m.used + n - m.leased - freeResponseBytes; missing > 0 {
		if !m.openLease().growIfPlenty(int64(missing)) {
			return false
		}
		m.leased += missing
	}
	m.spare = m.pool.get(n)[:n]
	m.bufs, m.used = append(m.bufs, m.spare), m.used+n
	return true
}

// Reserve implements replica.Buffers.
func (m *fetchMemory) Reserve(ctx context.Context, n int) error {
	n = m.pool.capacity(n)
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
func (m *fetchMemory) Release() {
	for _, buf := range m.bufs {
		m.pool.put(buf)
	}
	for _, r := range m.regions {
		r.Close()
	}
	if m.lease != nil {
		m.lease.release()
	}
	*m = fetchMemory{pool: m.pool, budget: m.budget, origin: m.origin, conn: m.conn}
}

func (m *fetchMemory) openLease() *lease {
	if m.lease == nil {
		m.lease = m.budget.open(m.origin)
	}
	return m.lease
}

// fetchBuffers prepares the connection's memory for the fetch of a follower or a consumer.
func (c *conn) fetchBuffers(follower bool) *fetchMemory {
	c.records = fetchMemory{pool: &c.server.buffers, budget: c.server.consumerRecords, origin: c.origin, conn: c}
	if follower {
		c.records.budget = c.server.followerRecords
	}
	return &c.records
}

// regionFetchVersion is the first version of Fetch that gets regions. A region can have empty batches if its topic was
// once compacted. kafka-go fails on two of them in a row, and its readers use version 10 at most.
const regionFetchVersion = 11

// takesRegions reports whether a consumer's records may go from their files to the socket with sendfile(2). TLS
// needs them in memory.
func (c *conn) takesRegions(version int16) bool {
	_, isTCP := c.nc.(*net.TCPConn)
	return isTCP && c.tls == nil && version >= regionFetchVersion
}

// writeWithRegions writes a response in which each nil part stands for the next region.
func (c *conn) writeWithRegions(parts net.Buffers, regions []*replica.Region) error {
	socket := c.nc.(*net.TCPConn)
	begin := 0
	for i, part := range parts {
		if part != nil {
			continue
		}
		if err := c.writeParts(parts[begin:i]); err != nil {
			return err
		}
		if err := c.writeRegion(socket, regions[0]); err != nil {
			return err
		}
		begin, regions = i+1, regions[1:]
	}
	return c.writeParts(parts[begin:])
}

// writeRegion writes one region. A read error ends the connection, because the response has already promised the bytes.
func (c *conn) writeRegion(socket *net.TCPConn, region *replica.Region) error {
	c.server.counters.sendfileBytes.Add(int64(region.Len()))
	c.lastRegions.Add(region)
	for region.Len() > 0 {
		err := c.writePiece(func() error { return region.Send(socket, paceBytes) })
		if errors.Is(err, replica.ErrStorage) {
			return err
		}
		if err != nil {
			return writeError(err)
		}
	}
	return nil
}
