package main

import (
	"slices"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// partitionModel is the model of one partition: its committed metadata, and every record that was acknowledged or
// consumed.
type partitionModel struct {
	replicas, isr                       []int32
	leader, leaderEpoch, partitionEpoch int32
	recovering, gone                    bool
	placement
	copies
	// isrAt and factorAt hold the ISR and the count of original replicas of each partition epoch. leaderAt holds the
	// leader of each leader epoch.
	isrAt    map[int32][]int32
	factorAt map[int32]int
	leaderAt map[int32]int32
	// promised holds the acknowledged or consumed value at each offset, or 0. offsets is the reverse index.
	promised []uint64
	offsets  map[uint64]int64
	// damaged holds the ISR and ELR members that lost data of this partition in a power cut.
	damaged map[int32]bool
	// excused is set permanently once all ISR members have lost data. I17 does not apply then.
	excused bool
}

func newPartitionModel(p *metadatav1.Partition) *partitionModel {
	return &partitionModel{
		replicas: p.GetReplicas(), isr: p.GetIsr(), leader: p.GetLeader(),
		placement: placement{dirs: uuids(p.GetDirectories())},
		isrAt:     map[int32][]int32{0: p.GetIsr()}, factorAt: map[int32]int{0: len(p.GetReplicas())},
		leaderAt: map[int32]int32{0: p.GetLeader()},
		offsets:  map[uint64]int64{}, damaged: map[int32]bool{},
		copies: copies{acked: map[at]bool{}, reports: map[int32]inventoryKey{}},
	}
}

// change applies a record and returns the brokers that joined the ISR.
func (t *partitionModel) change(p *metadatav1.PartitionChange) (joined []int32) {
	t.partitionEpoch++
	if p.Leader != nil {
		t.leader = p.GetLeader()
		t.leaderEpoch++
		t.leaderAt[t.leaderEpoch] = t.leader
	}
	if p.Isr != nil {
		for _, id := range p.GetIsr().GetIds() {
			if !slices.Contains(t.isr, id) {
				joined = append(joined, id)
			}
		}
		t.isr = p.GetIsr().GetIds()
	}
	if p.Recovering != nil {
		t.recovering = p.GetRecovering()
	}
	t.place(p)
	t.isrAt[t.partitionEpoch], t.factorAt[t.partitionEpoch] = t.isr, len(t.replicas)-len(t.adding)
	for id := range t.damaged {
		if !t.counts(id) {
			delete(t.damaged, id)
		}
	}
	return joined
}

// counts reports whether the metadata assumes that the broker has all acknowledged records.
func (t *partitionModel) counts(broker int32) bool {
	return slices.Contains(t.isr, broker) || slices.Contains(t.elr, broker)
}

// safe reports whether a log has the acknowledged record at offset, unless that was deleted.
func (t *partitionModel) safe(shadow []record, offset int64) bool {
	return offset < t.deleted || offset < int64(len(shadow)) && shadow[offset].value == t.promised[offset]
}

// shadow returns the records of a partition on a broker's disk.
func (c *checker) shadow(broker int32, id fsm.PartitionID) []record {
	if d := c.s.brokerByID(broker).disk(id); d != nil {
		return d.shadow
	}
	return nil
}

// changedISR checks that new ISR members and a new leader have all acknowledged records (I17).
func (c *checker) changedISR(id fsm.PartitionID, t *partitionModel, joined []int32) {
	for _, broker := range joined { // it may have lost power since the proposal
		if d := c.s.brokerByID(broker).disk(id); d != nil && d.short && !c.s.opt.Durable {
			t.damaged[broker] = true
		}
	}
	c.excuse(t)
	if t.excused {
		return
	}
	for _, broker := range joined {
		if t.damaged[broker] {
			continue
		}
		shadow := c.shadow(broker, id)
		for offset, value := range t.promised {
			if value != 0 && !t.safe(shadow, int64(offset)) {
				c.s.fail(17, "broker %d joined the ISR of %s without the record at %d; its log ends at %d",
					broker, c.name(id), offset, len(shadow))
				return
			}
		}
	}
}

// excuse stops checking a partition if all ISR members and all eligible leader replicas (KIP-966) have lost data.
func (c *checker) excuse(t *partitionModel) {
	if t.excused || len(t.isr) == 0 {
		return
	}
	for _, id := range append(slices.Clone(t.isr), t.elr...) {
		if !t.damaged[id] {
			return
		}
	}
	c.giveUp(t)
}

// giveUp stops checking a partition for lost records.
func (c *checker) giveUp(t *partitionModel) {
	if !t.excused {
		t.excused = true
		c.s.stats.excused++
	}
}

func (c *checker) excused(id fsm.PartitionID) bool {
	t := c.parts[id]
	return t == nil || t.excused
}

// powerLost finds out which records of a log survived a power failure.
func (c *checker) powerLost(b *broker, id fsm.PartitionID, d *disk) {
	t := c.parts[id]
	if t == nil {
		return
	}
	log, err := b.open(id, d)
	if err != nil {
		c.s.fail(17, "%s cannot open the log of %s after a power cut: %v", b.name, c.name(id), err)
		return
	}
	end := log.EndOffset()
	d.fs = d.fs.Kill()
	d.short, d.survivors = end < int64(len(d.shadow)), end
	switch {
	case !d.short || d.stray || !t.counts(b.id):
	case !c.s.opt.Durable:
		t.damaged[b.id] = true
		c.excuse(t)
	case !t.excused && !t.holdsAll(d.records()):
		c.s.fail(24, "%s lost acknowledged records of %s in a power cut, although flush.messages=1; its log ends at %d",
			b.name, c.name(id), end)
	}
}

// opened checks a reopened log. A kill must lose nothing, and a power failure only a suffix (I17).
func (c *checker) opened(h *hosted) {
	d, t := h.disk, c.parts[h.id]
	end := h.log.EndOffset()
	lost := int64(len(d.records())) - end
	d.short = false
	if lost > 0 && t != nil {
		c.s.fail(17, "%s lost %d records in a restart without a power cut", h, lost)
		return
	}
	if lost < 0 {
		c.s.fail(17, "%s grew by %d records in a restart", h, -lost)
		return
	}
	before := d.shadow
	d.shadow, d.start = nil, 0
	c.catchUp(h)
	for i, r := range d.shadow {
		if before[i] != r && before[i].value != 0 && r.value != 0 {
			c.s.fail(17, "%s had %v at %d before the restart and has %v", h, before[i], i, r)
			return
		}
	}
}

// catchUp updates the checker's copy of a log after an append or a truncation.
func (c *checker) catchUp(h *hosted) {
	d := h.disk
	start, end := h.log.StartOffset(), h.log.EndOffset()
	if start < d.start { // the log was restarted at a lower offset
		c.cut(h, start)
	} else if end < int64(len(d.shadow)) {
		c.cut(h, end)
	}
	c.moveStart(h, start)
	for int64(len(d.shadow)) < end {
		info, err := h.log.Read(int64(len(d.shadow)), fetchBytes, end, true)
		if err != nil {
			c.s.fail(16, "%s cannot be read at %d: %v", h, len(d.shadow), err)
			return
		}
		records, err := parse(info.Records)
		if err != nil || len(records) == 0 {
			c.s.fail(16, "%s: %d records at %d: %v", h, len(records), len(d.shadow), err)
			return
		}
		for _, r := range records {
			if r.offset < int64(len(d.shadow)) {
				continue
			}
			if r.offset > int64(len(d.shadow)) {
				c.s.fail(16, "%s: offset %d follows %d", h, r.offset, len(d.shadow)-1)
				return
			}
			d.shadow = append(d.shadow, r.record)
		}
	}
}

// moveStart checks that a log has dropped only records that DeleteRecords has named (I24).
func (c *checker) moveStart(h *hosted, start int64) {
	d := h.disk
	if t := c.parts[h.id]; t != nil && start > t.deleted {
		c.s.fail(24, "%s starts at %d, but only the records below %d were deleted", h, start, t.deleted)
	}
	for int64(len(d.shadow)) < start {
		d.shadow = append(d.shadow, record{})
	}
	clear(d.shadow[min(d.start, start):start])
	d.start = start
}

// cut checks that a truncation removes no acknowledged record from an ISR member (I17), and no last copy (I24).
func (c *checker) cut(h *hosted, to int64) {
	c.s.stats.truncations++
	before := h.disk.shadow
	h.disk.shadow = slices.Clone(before[:to])
	c.removed(h, before, to)
	t := c.parts[h.id]
	if t == nil || t.excused || t.damaged[h.b.id] || !t.counts(h.b.id) {
		return
	}
	for offset := max(to, t.deleted); offset < int64(len(t.promised)); offset++ {
		if t.promised[offset] != 0 {
			c.s.fail(17, "%s is in the ISR, but truncated the record at offset %d", h, offset)
			return
		}
	}
}

// cutBelowHigh is called when a follower truncates below its high watermark. That is valid only after an unclean
// election, or if the records were deleted.
func (c *checker) cutBelowHigh(h *hosted, high int64) {
	if t := c.parts[h.id]; t != nil && !t.excused && !t.damaged[h.b.id] && high > t.deleted {
		c.s.fail(17, "%s was truncated below its high watermark", h)
	}
}

// partition checks a partition after something happened to it.
func (c *checker) partition(h *hosted) {
	c.catchUp(h)
	st := h.solo.State()
	if st.Start > st.High || st.High > st.End {
		c.s.fail(16, "%s: start %d, high watermark %d, end %d", h, st.Start, st.High, st.End)
		return
	}
	t := c.parts[h.id]
	if t == nil || t.excused {
		return
	}
	if c.s.txns != nil {
		c.s.txns.follow(h, st)
	}
	if h.highEpoch == st.LeaderEpoch && st.High < h.high && st.Leader {
		c.s.fail(12, "%s: high watermark fell from %d to %d in leader epoch %d", h, h.high, st.High, st.LeaderEpoch)
		return
	}
	if h.highEpoch == st.LeaderEpoch && st.Leader && st.High > h.high && !st.EnoughInSync {
		c.s.fail(13, "%s: high watermark rose from %d to %d with ISR %v, fewer than min.insync.replicas",
			h, h.high, st.High, st.ISR)
		return
	}
	h.high, h.highEpoch = st.High, st.LeaderEpoch
	if st.Leader {
		c.followerEpochs(h, st)
		c.leader(h, t, st)
	}
}

// leader checks a leader's high watermark and ISR (I12, I15).
func (c *checker) leader(h *hosted, t *partitionModel, st replica.DriverState) {
	if t.leaderAt[st.LeaderEpoch] != h.b.id || st.LeaderEpoch > t.leaderEpoch {
		c.s.fail(14, "%s leads in leader epoch %d, which belongs to broker %d", h, st.LeaderEpoch, t.leaderAt[st.LeaderEpoch])
		return
	}
	isr, known := t.isrAt[st.PartitionEpoch]
	if !known || !slices.Equal(isr, st.ISR) {
		c.s.fail(15, "%s has ISR %v at partition epoch %d, but the committed ISR is %v", h, st.ISR, st.PartitionEpoch, isr)
		return
	}
	if st.LeaderEpoch != t.leaderEpoch {
		return
	}
	for _, id := range t.isr {
		if id != h.b.id && !t.damaged[id] && int64(len(c.shadow(id, h.id))) < st.High {
			c.s.fail(12, "%s has high watermark %d; broker %d of ISR %v ends at %d",
				h, st.High, id, t.isr, len(c.shadow(id, h.id)))
			return
		}
	}
}

// appended checks that only one broker appends in each leader epoch (I14).
func (c *checker) appended(h *hosted, a replica.Appended) {
	if t := c.parts[h.id]; t != nil && t.leaderAt[a.LeaderEpoch] != h.b.id {
		c.s.fail(14, "%s appended in leader epoch %d, which belongs to broker %d",
			h, a.LeaderEpoch, t.leaderAt[a.LeaderEpoch])
	}
}

// acknowledged checks that every ISR member has the acknowledged records, and that the ISR is large enough (I13).
func (c *checker) acknowledged(h *hosted, w *write) {
	t := c.parts[h.id]
	if t == nil {
		return
	}
	c.s.stats.acked += len(w.values)
	st := h.solo.State()
	if want := c.minISR(h, t, st); len(st.ISR) < want {
		c.s.fail(13, "%s acknowledges with ISR %v; min.insync.replicas is %d", h, st.ISR, want)
		return
	}
	c.noteAcked(h, t, w)
	for i, value := range w.values {
		c.promise(h.id, t, w.appended.BaseOffset+int64(i), value)
	}
}

// consumed checks the records that a consumer received.
func (c *checker) consumed(id fsm.PartitionID, records []at) {
	t := c.parts[id]
	if t == nil {
		return
	}
	c.s.stats.consumed += len(records)
	for _, r := range records {
		c.promise(id, t, r.offset, r.value)
	}
}

// promise records that a client saw a record as committed. It must stay at this offset from now on (I13, I17).
func (c *checker) promise(id fsm.PartitionID, t *partitionModel, offset int64, value uint64) {
	for int64(len(t.promised)) <= offset {
		t.promised = append(t.promised, 0)
	}
	if t.excused || c.s.violation != nil {
		return
	}
	switch was := t.promised[offset]; {
	case was == value:
		return
	case was != 0:
		c.s.fail(17, "%s: the record at offset %d changed from %d to %d", c.name(id), offset, was, value)
		return
	}
	if was, twice := t.offsets[value]; twice && was >= t.deleted { // a log without the first copy cannot detect the retry
		c.s.fail(17, "%s: record %d is duplicated at offsets %d and %d", c.name(id), value, was, offset)
		return
	}
	t.promised[offset], t.offsets[value] = value, offset
	for _, broker := range t.isr {
		if !t.damaged[broker] && !t.safe(c.shadow(broker, id), offset) {
			c.s.fail(13, "%s: a client saw record %d at offset %d, but broker %d of ISR %v does not have it",
				c.name(id), value, offset, broker, t.isr)
			return
		}
	}
}
