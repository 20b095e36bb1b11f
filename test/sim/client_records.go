package main

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

const (
	produceTimeout = 10 * time.Second
	valueBytes     = 8
	// producerIDStep exceeds the number of processes, so that producer ids stay unique.
	producerIDStep = 1000
)

// producer writes numbered records to one topic, with acks=all and one request in flight. It is idempotent, and retries
// each batch until it is acknowledged.
type producer struct {
	proc
	s     *Sim
	topic string
	// pid is the producer id. sequence holds the next sequence number of each partition.
	pid      int64
	sequence map[fsm.PartitionID]int32
	// epoch is the highest leader epoch seen for each partition. Clients ignore metadata with a lower one (KIP-320).
	epoch map[fsm.PartitionID]int32
	// last holds the last acknowledged offset of each partition. The next one must be higher.
	last map[fsm.PartitionID]int64
	// batch is the unacknowledged batch, or nil.
	batch *sending
	// topicID is the current topic. left holds deleted topics of the same name, so that stale metadata is ignored.
	topicID fsm.UUID
	left    map[fsm.UUID]bool
}

// sending is a batch in flight.
type sending struct {
	id       fsm.PartitionID
	values   []uint64
	producer recordbatch.Producer
}

// write is a produce request at the leader.
type write struct {
	appended replica.Appended
	values   []uint64
	done     bool
	answer   func(err error)
}

// loop writes forever.
func (p *producer) loop() {
	if p.s.quiet {
		return
	}
	p.s.agenda.after(p.s.between(p.s.opt.Think/10, 2*p.s.opt.Think), &p.proc, func() {
		if !p.write() {
			p.loop()
		}
	})
}

// write sends a batch. It returns false if the partition has no known leader.
func (p *producer) write() bool {
	s := p.s
	pick := s.rnd.IntN(64)
	if p.batch != nil {
		pick = int(p.batch.id.Partition)
	}
	id, leader, epoch, ok := s.route(p.topic, pick)
	if !ok || epoch < p.epoch[id] || p.left[id.Topic] {
		return false
	}
	if p.topicID != id.Topic {
		p.left[p.topicID], p.topicID = true, id.Topic
	}
	p.epoch[id] = epoch
	if p.batch == nil || p.batch.id != id {
		p.batch = p.next(id)
	}
	b := p.batch
	s.net.call(&p.proc, &leader.proc, produceTimeout+time.Second, func(answer func(func())) {
		leader.produce(b, func(base int64, err error) {
			answer(func() {
				p.answered(b, base, err)
				p.loop()
			})
		})
	}, p.loop)
	return true
}

// next returns a batch of new records.
func (p *producer) next(id fsm.PartitionID) *sending {
	s := p.s
	b := &sending{id: id, values: make([]uint64,
		1+s.rnd.IntN(3)), producer: recordbatch.Producer{ID: p.pid, BaseSequence: p.sequence[id]}}
	for i := range b.values {
		s.values++
		b.values[i] = s.values
	}
	p.sequence[id] += int32(len(b.values))
	s.stats.produced += len(b.values)
	return b
}

// answered handles the leader's response. A sequence gap means that an acknowledged batch was lost (I17).
func (p *producer) answered(b *sending, base int64, err error) {
	s := p.s
	if err != nil {
		if errors.Is(err, partlog.ErrOutOfOrderSequence) {
			if !s.check.excused(b.id) {
				s.fail(17, "%s cannot continue with %s: %v", p.name, s.check.name(b.id), err)
			}
			p.pid, p.batch = p.pid+producerIDStep, nil // continue as a new producer
			clear(p.sequence)
		}
		return
	}
	p.batch = nil
	if was, ok := p.last[b.id]; ok && base <= was && !s.check.excused(b.id) {
		s.fail(17, "%s wrote to %s at %d after %d was acknowledged", p.name, s.check.name(b.id), base, was)
	}
	p.last[b.id] = base
}

// route looks up a partition, its leader and its leader epoch in the metadata of a random broker.
func (s *Sim) route(topic string, pick int) (id fsm.PartitionID, leader *broker, epoch int32, ok bool) {
	b := s.brokers[s.rnd.IntN(len(s.brokers))]
	if !b.up || b.img == nil {
		return id, nil, 0, false
	}
	t, ok := b.img.TopicByName(topic)
	if !ok {
		return id, nil, 0, false
	}
	i := int32(pick) % t.NumPartitions()
	p, _ := t.Partition(i)
	if p.Leader < 0 {
		return id, nil, 0, false
	}
	return fsm.PartitionID{Topic: t.ID(), Partition: i}, s.brokerByID(p.Leader), p.LeaderEpoch, true
}

// produce appends with acks=all. It responds when the append is replicated, fails or times out.
func (b *broker) produce(p *sending, answer func(base int64, err error)) {
	h := b.replicas[p.id]
	if h == nil {
		answer(0, replica.ErrUnknownPartition)
		return
	}
	a, err := h.solo.Append(b.build(p.values, recordbatch.BuildOptions{Producer: &p.producer}),
		replica.AppendOptions{Acks: replica.AcksAll, LeaderEpoch: -1})
	if err != nil {
		answer(0, err)
		return
	}
	w := h.await(a, func(err error) { answer(a.BaseOffset, err) })
	w.values = p.values
	b.s.agenda.after(produceTimeout, &b.proc, func() { w.finish(replica.ErrRequestTimedOut) })
	b.s.plant.ackEarly(w)
	h.changed()
}

// build returns a record batch with these values.
func (b *broker) build(values []uint64, o recordbatch.BuildOptions) []byte {
	records := make([]recordbatch.Record, len(values))
	for i, v := range values {
		records[i] = recordbatch.Record{TimestampMs: b.s.agenda.now / int64(time.Millisecond), Value: binary.BigEndian.AppendUint64(nil, v)}
	}
	batch, err := recordbatch.Build(records, o)
	if err != nil {
		b.s.fail(0, "a batch cannot be built: %v", err)
	}
	return batch
}

// await calls done when an append is replicated or has failed. The caller must then call h.changed.
func (h *hosted) await(a replica.Appended, done func(error)) *write {
	check := h.b.s.check
	check.appended(h, a)
	check.catchUp(h)
	w := &write{appended: a}
	for offset := a.BaseOffset; offset <= a.LastOffset && offset < int64(len(h.disk.shadow)); offset++ {
		w.values = append(w.values, h.disk.shadow[offset].value)
	}
	w.answer = func(err error) {
		if err == nil {
			check.acknowledged(h, w)
		}
		done(err)
	}
	h.writes = append(h.writes, w)
	return w
}

func (w *write) finish(err error) {
	if !w.done {
		w.done = true
		w.answer(err)
	}
}

// look responds if the append has been replicated or has failed.
func (w *write) look(h *hosted) {
	if w.done {
		return
	}
	if decided, err := h.solo.Replicated(w.appended); decided {
		w.finish(err)
	}
}

// consumer reads one topic's partitions from the beginning, over and over.
type consumer struct {
	proc
	s      *Sim
	topic  string
	offset map[fsm.PartitionID]int64
}

func (c *consumer) loop() {
	if c.s.quiet {
		return
	}
	c.s.agenda.after(c.s.between(c.s.opt.Think/5, 4*c.s.opt.Think), &c.proc, func() {
		if !c.read() {
			c.loop()
		}
	})
}

func (c *consumer) read() bool {
	s := c.s
	id, leader, _, ok := s.route(c.topic, s.rnd.IntN(64))
	if !ok {
		return false
	}
	offset := c.offset[id]
	s.net.call(&c.proc, &leader.proc, 2*time.Second, func(answer func(func())) {
		records, next, err := leader.consume(id, offset)
		s.readFollowers(id, offset, false)
		answer(func() {
			if err == nil {
				s.check.consumed(id, records)
				c.offset[id] = next
				if len(records) == 0 && s.rnd.IntN(4) == 0 {
					c.offset[id] = max(0, next-int64(s.rnd.IntN(200))) // read the last ones again
				}
			}
			c.loop()
		})
	}, c.loop)
	return true
}

// at is a record with its offset.
type at struct {
	offset int64
	record
}

// consume reads for a client, up to the high watermark.
func (b *broker) consume(id fsm.PartitionID, offset int64) ([]at, int64, error) {
	h := b.replicas[id]
	if h == nil {
		return nil, 0, replica.ErrUnknownPartition
	}
	offset = max(offset, h.log.StartOffset())
	res, _ := h.solo.Read(replica.FetchPartition{
		ID: id, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 4096,
	}, replica.ConsumerReplicaID, -1, true)
	if res.Err != nil {
		return nil, 0, res.Err
	}
	records, err := parse(res.Records)
	if err != nil {
		b.s.fail(16, "%s returned unreadable records: %v", h, err)
		return nil, 0, err
	}
	records = slices.DeleteFunc(records, func(r at) bool { return r.offset < offset })
	next := offset
	if len(records) > 0 {
		next = records[len(records)-1].offset + 1
	}
	if len(records) > 0 && next > res.HighWatermark {
		b.s.fail(16, "%s serves offset %d with high watermark %d", h, next-1, res.HighWatermark)
	}
	return records, next, nil
}

// parse decodes record batches. Markers and the records of coordinators get a value from their offset and checksum.
// It differs from all values of producers.
func parse(batches []byte) (out []at, err error) {
	err = eachRecord(batches, func(h recordbatch.Header, r recordbatch.Record) {
		if r.Key == nil && len(r.Value) == valueBytes {
			out = append(out, at{r.Offset, record{h.LeaderEpoch, binary.BigEndian.Uint64(r.Value)}})
		} else if r.Key != nil {
			out = append(out, at{r.Offset, record{h.LeaderEpoch, 1<<63 | uint64(r.Offset)<<32 | uint64(h.CRC)}})
		}
	})
	return out, err
}

// eachRecord calls visit for each record of some record batches.
func eachRecord(batches []byte, visit func(recordbatch.Header, recordbatch.Record)) error {
	for batch, err := range recordbatch.Split(batches) {
		if err != nil {
			return err
		}
		h, err := recordbatch.Parse(batch)
		if err != nil {
			return err
		}
		if err := recordbatch.Iterate(batch, 1<<20, func(r recordbatch.Record) bool { visit(h, r); return true }); err != nil {
			return err
		}
	}
	return nil
}
