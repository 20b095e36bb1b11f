package fsm

import (
	"maps"
	"slices"
)

const (
	// chunkPartitions is the number of partitions that are copied together when one of them changes.
	chunkPartitions = 64
	// inlineReplicas is the largest replication factor that fits in a slot.
	inlineReplicas = 4
)

// slot is a partition packed into 28 bytes. A Partition has seven slices and needs about 200 bytes. A slot also has no
// pointers, so the garbage collector does not scan it. Partitions that do not fit are stored in chunk.overflow.
//
//	replicas  broker ids; shape says how many are used
//	isr       bits 0..2: size of the ISR; then two bits for each member: its index in replicas
//	shape     bits 0..2: number of replicas; then the flags below
//	leader    index in replicas, or -1
//
// For example, replicas [5 6 7] with ISR [7 5] and leader 7 have isr = 0b00_10_010 and leader = 2.
type slot struct {
	replicas       [inlineReplicas]int32
	leaderEpoch    int32
	partitionEpoch int32
	isr            uint16
	shape          uint8
	leader         int8
}

const (
	shapeCount      = 0b0000_0111
	shapeRecovering = 0b0000_1000
	shapeAwaiting   = 0b0001_0000
	// shapeOverflow means that the partition is in chunk.overflow. The rest of the slot is unused.
	shapeOverflow = 0b1000_0000

	isrCount    = 0b111
	isrCountLen = 3
	isrPosLen   = 2
)

// packSlot packs p, or reports that it does not fit.
//
// A partition overflows if it has more than four replicas, a reassignment, an ELR, a last known ELR, recorded
// directories or a past unclean election. Most of these are temporary, and chunk.set packs the partition again
// afterwards. The last two are not, so brokers with several log directories make the image larger.
//
// An invalid partition, such as one with a leader that is not a replica, also overflows. It is stored unchanged, so
// that Check can report it and Repair can fix it.
func packSlot(p *Partition) (slot, bool) {
	if len(p.Replicas) > inlineReplicas || len(p.ISR) > inlineReplicas {
		return slot{}, false
	}
	if len(p.Adding)+len(p.Removing)+len(p.ELR)+len(p.LastKnownELR)+len(p.Directories) != 0 || p.UncleanEpoch != 0 {
		return slot{}, false
	}
	s := slot{leaderEpoch: p.LeaderEpoch, partitionEpoch: p.PartitionEpoch, leader: -1}
	copy(s.replicas[:], p.Replicas)
	s.shape = uint8(len(p.Replicas))
	if p.Recovering {
		s.shape |= shapeRecovering
	}
	if p.AwaitingInventory {
		s.shape |= shapeAwaiting
	}
	s.isr = uint16(len(p.ISR))
	for i, id := range p.ISR {
		pos := slices.Index(p.Replicas, id)
		if pos < 0 {
			return slot{}, false
		}
		s.isr |= uint16(pos) << (isrCountLen + isrPosLen*i)
	}
	if p.Leader != NoLeader {
		pos := slices.Index(p.Replicas, p.Leader)
		if pos < 0 {
			return slot{}, false
		}
		s.leader = int8(pos)
	}
	return s, true
}

// partitionBuf is large enough for the replicas and the ISR of a slot.
type partitionBuf [2 * inlineReplicas]int32

// unpack is the reverse of packSlot. The result's Replicas and ISR point into buf.
//
// The capacity of Replicas is capped, so that appending to it cannot overwrite the ISR, which follows in buf.
func (s *slot) unpack(buf []int32) Partition {
	replicas, members := int(s.shape&shapeCount), int(s.isr&isrCount)
	ids := buf[:replicas+members]
	copy(ids, s.replicas[:replicas])
	for i := range members {
		ids[replicas+i] = s.replicas[s.isrPosition(i)]
	}
	return Partition{
		Replicas:          ids[:replicas:replicas],
		ISR:               ids[replicas:],
		Leader:            s.leaderID(),
		LeaderEpoch:       s.leaderEpoch,
		PartitionEpoch:    s.partitionEpoch,
		Recovering:        s.shape&shapeRecovering != 0,
		AwaitingInventory: s.shape&shapeAwaiting != 0,
	}
}

// isrPosition returns the index in replicas of the i-th ISR member.
func (s *slot) isrPosition(i int) int {
	return int(s.isr>>(isrCountLen+isrPosLen*i)) & (1<<isrPosLen - 1)
}

func (s *slot) leaderID() int32 {
	if s.leader < 0 {
		return NoLeader
	}
	return s.replicas[s.leader]
}

// PartitionState is a comparable value of a partition's replicas, ISR, leader and flags. It excludes the epochs.
type PartitionState struct{ packed slot }

// state returns false for a partition that does not fit in its slot.
func (s *slot) state() (PartitionState, bool) {
	packed := *s
	packed.leaderEpoch, packed.partitionEpoch = 0, 0
	return PartitionState{packed}, s.shape&shapeOverflow == 0
}

// chunk holds up to chunkPartitions consecutive partitions of a topic. It is the unit of copy-on-write: changing one
// partition copies less than 2 KiB of slots, however large the topic is. It is immutable once its image is published.
type chunk struct {
	slots []slot
	// overflow holds the partitions that do not fit in a slot, by index in the chunk. It is usually nil.
	overflow map[int]*Partition
}

// clone returns a copy that may be modified.
//
// The overflow partitions stay shared. That is safe because set replaces them and never modifies one.
func (c *chunk) clone() *chunk {
	return &chunk{slots: slices.Clone(c.slots), overflow: maps.Clone(c.overflow)}
}

// compact frees spare capacity. The chunk must not be published yet.
func (c *chunk) compact() {
	if cap(c.slots) > len(c.slots) {
		c.slots = append(make([]slot, 0, len(c.slots)), c.slots...)
	}
}

func (c *chunk) get(i int) Partition {
	if c.slots[i].shape&shapeOverflow != 0 {
		return c.overflow[i].clone()
	}
	s := &c.slots[i]
	return s.unpack(make([]int32, int(s.shape&shapeCount)+int(s.isr&isrCount)))
}

// view is like get, but does not allocate. The result's slices point into buf or into the chunk. They are read-only,
// and valid only until either is modified.
func (c *chunk) view(i int, buf *partitionBuf) Partition {
	if c.slots[i].shape&shapeOverflow != 0 {
		return *c.overflow[i]
	}
	return c.slots[i].unpack(buf[:])
}

// set writes partition i of a chunk that is not published yet.
func (c *chunk) set(i int, p *Partition) {
	if i == len(c.slots) {
		c.slots = append(c.slots, slot{})
	}
	s, fits := packSlot(p)
	if fits {
		c.slots[i] = s
		if delete(c.overflow, i); len(c.overflow) == 0 {
			c.overflow = nil
		}
		return
	}
	if c.overflow == nil {
		c.overflow = make(map[int]*Partition)
	}
	q := p.clone()
	c.overflow[i] = &q
	c.slots[i] = slot{shape: shapeOverflow, leader: -1}
}

// leader returns the leader of partition i without unpacking it.
func (c *chunk) leader(i int) int32 {
	if c.slots[i].shape&shapeOverflow != 0 {
		return c.overflow[i].Leader
	}
	return c.slots[i].leaderID()
}

// awaits reports whether partition i awaits inventories without unpacking it.
func (c *chunk) awaits(i int) bool {
	if c.slots[i].shape&shapeOverflow != 0 {
		return c.overflow[i].AwaitingInventory
	}
	return c.slots[i].shape&shapeAwaiting != 0
}

// hasISR reports whether broker is in the ISR of partition i without unpacking it.
func (c *chunk) hasISR(i int, broker int32) bool {
	s := &c.slots[i]
	if s.shape&shapeOverflow != 0 {
		return slices.Contains(c.overflow[i].ISR, broker)
	}
	for m := range int(s.isr & isrCount) {
		if s.replicas[s.isrPosition(m)] == broker {
			return true
		}
	}
	return false
}

// clone returns a deep copy.
func (p *Partition) clone() Partition {
	q := *p
	q.Replicas = slices.Clone(p.Replicas)
	q.ISR = slices.Clone(p.ISR)
	q.Adding = slices.Clone(p.Adding)
	q.Removing = slices.Clone(p.Removing)
	q.ELR = slices.Clone(p.ELR)
	q.LastKnownELR = slices.Clone(p.LastKnownELR)
	q.Directories = slices.Clone(p.Directories)
	return q
}

// replicas returns the replicas of partition i without unpacking it. The result is read-only.
func (c *chunk) replicas(i int) []int32 {
	s := &c.slots[i]
	if s.shape&shapeOverflow != 0 {
		return c.overflow[i].Replicas
	}
	return s.replicas[:s.shape&shapeCount]
}
