package fsm

import (
	"fmt"
	"math"
	"slices"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// topicEdit holds the changes of one entry to one topic.
//
// For example, an entry changes partitions 70 and 71 of a topic with 192:
//
//	partitions      0-63   64-127   128-191
//	before.chunks   A      B        C
//	after.chunks    A      B'       C
//
// The first record copies the list of chunks and chunk B. The second writes to B' in place. A chunk needs no owner
// field: it is private exactly if its pointer differs from the one in before.
type topicEdit struct {
	// before is the topic before the entry, or nil if the entry created it.
	before *Topic
	// after is a private copy; nil once the topic was removed.
	after *Topic
	// touched lists the changed partitions in record order. It may have duplicates.
	touched []int32
	// grown is true if partitions were added.
	grown bool
}

// owned returns chunk k for writing. It copies the chunk first if the previous image shares it.
func (e *topicEdit) owned(k int) *chunk {
	if k == len(e.after.chunks) {
		e.after.chunks = append(e.after.chunks, &chunk{})
	}
	if e.shares(k) {
		e.after.chunks[k] = e.after.chunks[k].clone()
	}
	return e.after.chunks[k]
}

// shares reports whether chunk k is shared with the previous image.
func (e *topicEdit) shares(k int) bool {
	return e.before != nil && k < len(e.before.chunks) && e.before.chunks[k] == e.after.chunks[k]
}

// edit returns the topicEdit of an existing topic, and creates it on first use.
func (f *fold) edit(raw []byte) (*topicEdit, error) {
	if e := f.last; e != nil && e.after != nil && string(e.after.id[:]) == string(raw) {
		return e, nil
	}
	id, err := requireUUID("topic id", raw)
	if err != nil {
		return nil, violation(0, "topic", "%v", err)
	}
	if e, ok := f.edits[id]; ok {
		if e.after == nil {
			return nil, violation(0, "topic "+id.String(), "was removed by the same entry")
		}
		f.last = e
		return e, nil
	}
	t, ok := f.img.topics.get(id)
	if !ok {
		return nil, violation(0, "topic "+id.String(), "does not exist")
	}
	return f.newEdit(id, t, t.clone()), nil
}

func (f *fold) newEdit(id UUID, before, after *Topic) *topicEdit {
	e := &topicEdit{before: before, after: after}
	put(&f.edits, id, e)
	f.order = append(f.order, id)
	f.last = e
	return e
}

// topic creates a topic without partitions. It also rejects an id that the same entry has removed, because a Delta has
// only one element for each id and brokers would miss the deletion.
//
// The image does not remember the ids of topics that earlier entries removed. Choosing a new id is up to the
// controller (I10), and an undelete brings a topic back under its old id.
func (f *fold) topic(r *metadatav1.Topic) error {
	id, err := requireUUID("topic id", r.GetTopicId())
	if err != nil {
		return violation(0, "topic", "%v", err)
	}
	object := fmt.Sprintf("topic %.249q", r.GetName())
	if err := CheckTopicName(r.GetName()); err != nil {
		return violation(0, object, "%v", err)
	}
	if other, ok := f.img.names.Get(r.GetName()); ok {
		return violation(10, object, "exists with id %s", other)
	}
	_, exists := f.img.topics.get(id)
	if _, edited := f.edits[id]; exists || edited {
		return violation(10, object, "id %s belongs to another topic", id)
	}
	f.newEdit(id, nil, &Topic{id: id, name: r.GetName()})
	f.touched.topics = append(f.touched.topics, id)
	f.addName(r.GetName(), id)
	f.add(topicSum(id, r.GetName()))
	return nil
}

// removeTopic removes the topic, its partitions and its configs.
//
// One record is enough for any number of partitions, so a deletion is always atomic. The fold still visits each
// partition, to subtract it from the digest and the indexes. The name is free for the next record.
func (f *fold) removeTopic(r *metadatav1.RemoveTopic) error {
	e, err := f.edit(r.GetTopicId())
	if err != nil {
		return err
	}
	resource := TopicResource(e.after.name)
	if entries, ok := f.img.configs.Get(resource); ok {
		for _, c := range entries {
			f.remove(configSum(resource, c))
		}
		f.setConfigs(resource, nil)
	}
	f.removeRecoveries(e.after)
	if f.img.IsMirrored(e.after.name) {
		topicMirrorTable.delete(f, e.after.name)
	}
	for i := range e.after.count {
		c, at := e.after.at(i)
		p := c.view(at, &f.buf)
		f.remove(p.sum(PartitionID{Topic: e.after.id, Partition: i}))
		f.index.count(e.after.id, p.indexed(), -1)
	}
	f.remove(topicSum(e.after.id, e.after.name))
	f.removeName(e.after.name)
	e.after = nil
	return nil
}

// partition adds a partition. Partition ids must be consecutive, because they are indexes into the chunks.
func (f *fold) partition(r *metadatav1.Partition) error {
	e, err := f.edit(r.GetTopicId())
	if err != nil {
		return err
	}
	object := partitionName{e.after.name, r.GetPartitionId()}
	if r.GetPartitionId() != e.after.count || e.after.count == math.MaxInt32 {
		return violation(0, object.String(), "out of order, want partition %d next", e.after.count)
	}
	p, err := PartitionFromRecord(r)
	if err != nil {
		return violation(0, object.String(), "%v", err)
	}
	if b := p.check(object); b != nil {
		return b
	}
	f.setPartition(e, r.GetPartitionId(), nil, &p)
	return nil
}

// partitionChange is the hot path of the fold: a broker failure produces one such record for each of the broker's
// partitions. It therefore unpacks the partition into f.buf instead of allocating.
func (f *fold) partitionChange(r *metadatav1.PartitionChange) error {
	e, err := f.edit(r.GetTopicId())
	if err != nil {
		return err
	}
	object := partitionName{e.after.name, r.GetPartitionId()}
	if r.GetPartitionId() < 0 || r.GetPartitionId() >= e.after.count {
		return violation(0, object.String(), "does not exist")
	}
	// copy first, so that the read hits the CPU cache
	c, at := e.owned(int(r.GetPartitionId()/chunkPartitions)), int(r.GetPartitionId()%chunkPartitions)
	old := c.view(at, &f.buf)
	p, err := old.Changed(r)
	if err != nil {
		return violation(9, object.String(), "%v", err)
	}
	if b := p.check(object); b != nil {
		return b
	}
	f.setPartition(e, r.GetPartitionId(), &old, &p)
	return nil
}

// setPartition stores a copy of p and updates the digest and the indexes. old is the previous state, or nil for a new
// partition.
//
// A fenced ISR member is not an error yet, because a later record of the batch may unfence it. The partition is queued
// for checkBatchEnd.
func (f *fold) setPartition(e *topicEdit, i int32, old, p *Partition) {
	id := PartitionID{Topic: e.after.id, Partition: i}
	f.add(p.sum(id))
	if old == nil {
		e.grown = true
		f.index.count(id.Topic, p.indexed(), 1)
	} else {
		f.remove(old.sum(id))
		f.index.recount(id.Topic, old.indexed(), p.indexed())
	}
	e.owned(int(i/chunkPartitions)).set(int(i%chunkPartitions), p)
	e.after.count = max(e.after.count, i+1)
	if n := len(e.touched); n == 0 || e.touched[n-1] != i {
		e.touched = append(e.touched, i)
	}
	if slices.ContainsFunc(p.ISR, func(id int32) bool { return !f.unfenced(id) }) { // this covers the leader (I8)
		f.touched.withFencedISR = append(f.touched.withFencedISR, touchedPartition{e, i})
	}
}

// write puts an edited topic into the image.
func (f *fold) write(id UUID, e *topicEdit) {
	if e.after == nil {
		f.img.topics.remove(f.edition, id)
		return
	}
	if e.grown {
		e.compact()
	}
	f.img.topics.set(f.edition, id, e.after)
}

// changed returns the partitions that the edit touched, in order; all of them when the topic is gone.
func (e *topicEdit) changed() []int32 {
	if e.after != nil {
		slices.Sort(e.touched)
		e.touched = slices.Compact(e.touched)
		return e.touched
	}
	var list []int32
	for i := range e.before.numPartitions() {
		list = append(list, i)
	}
	return list
}

// delta converts the edit to a TopicDelta.
func (e *topicEdit) delta(id UUID) TopicDelta {
	changed := e.changed()
	d := TopicDelta{ID: id, Old: e.before, New: e.after, Partitions: make([]PartitionDelta, len(changed))}
	if e.after == nil {
		d.Name = e.before.name
	} else {
		d.Name = e.after.name
	}
	for n, i := range changed {
		p := &d.Partitions[n]
		p.Partition = i
		if c, at := e.before.find(i); c != nil {
			old := c.get(at)
			p.Old = &old
		}
		if c, at := e.after.find(i); c != nil {
			now := c.get(at)
			p.New = &now
		}
	}
	return d
}

// compact frees the spare capacity of the chunks that this edit has grown.
func (e *topicEdit) compact() {
	for k, c := range e.after.chunks {
		if !e.shares(k) {
			c.compact()
		}
	}
}

func (f *fold) addName(name string, id UUID) {
	f.img.names = f.img.names.Set(name, id)
	f.img.index.addName(name)
}

func (f *fold) removeName(name string) {
	f.img.names = f.img.names.Delete(name)
	f.img.index.removeName(name)
}

// partitionName names a partition in errors. It is a struct so that the string is built only if a check fails.
type partitionName struct {
	topic     string
	partition int32
}

func (n partitionName) String() string { return fmt.Sprintf("partition %s-%d", n.topic, n.partition) }
