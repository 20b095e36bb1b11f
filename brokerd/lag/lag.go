// Package lag measures how far the groups of one coordinator are behind their topics
// (docs/internals/design/coordinators.md#lag).
//
// [Sampler.Run] is one goroutine for each broker. In each round it copies the committed offsets from the coordinator,
// and then asks the leaders of those partitions. A scrape only reads the last result, so it never waits for a group or
// for another broker.
//
// The offsets are read before the high watermarks.
// In the other order, a fast consumer would seem to be ahead of the log.
//
// A round uses nothing from earlier rounds. If a leader does not respond, the lag of its partitions is unknown.
package lag

import (
	"cmp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/fsm"
)

// Key identifies the progress of a group in a topic.
type Key struct{ Group, Topic string }

// Topic is the lag of one group in one topic.
type Topic struct {
	Key
	// Members is the size of the whole group.
	Members int
	Detail  series.Detail
	// Partitions lists the partitions with a committed offset, in order.
	Partitions []Partition
	Sum
	// Age is the age of the oldest record that the group has not committed, or 0 if there is none. It is valid only if
	// AgeKnown is set.
	Age      time.Duration
	AgeKnown bool

	id          fsm.UUID
	committedMs int64 // time of the latest commit
}

// Partition is the lag of one group in one partition.
type Partition struct {
	Number    int32
	Committed int64
	// Records is the high watermark minus Committed, as in kafka-consumer-groups.sh. It counts transaction markers, and is
	// negative if the group has committed an offset beyond the end. It is valid only if Known is set.
	Records int64
	Known   bool
}

// Sum is the lag of several partitions.
type Sum struct {
	// Records counts a negative lag as 0, so that one wrong commit cannot hide the lag of other partitions.
	Records int64
	// Unknown is the number of partitions that are missing in Records.
	Unknown int
}

func (s Sum) plus(more Sum) Sum { return Sum{s.Records + more.Records, s.Unknown + more.Unknown} }

// topicsOf splits the offsets of a group by topic. Like Kafka's tool, it ignores negative offsets and deleted topics.
// It reorders g.Offsets.
func topicsOf(img *fsm.Image, g state.GroupProgress) (topics []*Topic) {
	slices.SortFunc(g.Offsets, func(a, b state.Committed) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Number, b.Number))
	})
	var t *Topic
	for _, o := range g.Offsets {
		topic, exists := img.TopicByName(o.Topic)
		if !exists || o.Offset < 0 || o.Number < 0 || o.Number >= topic.NumPartitions() ||
			o.TopicID != (fsm.UUID{}) && o.TopicID != topic.ID() {
			continue
		}
		if t == nil || t.id != topic.ID() {
			t = &Topic{Key: Key{g.Group, o.Topic}, Members: g.Members, id: topic.ID()}
			topics = append(topics, t)
		}
		t.Partitions = append(t.Partitions, Partition{Number: o.Number, Committed: o.Offset})
		t.committedMs = max(t.committedMs, o.CommittedMs)
	}
	return topics
}

// measure fills in the lag at the time now.
func (t *Topic) measure(ends map[fsm.PartitionID]*end, now time.Time) {
	oldest := now.UnixMilli()
	t.AgeKnown = true
	for i := range t.Partitions {
		p := &t.Partitions[i]
		e := ends[fsm.PartitionID{Topic: t.id, Partition: p.Number}]
		if e.high < 0 {
			t.Unknown, t.AgeKnown = t.Unknown+1, false
			continue
		}
		if p.Records, p.Known = e.high-p.Committed, true; p.Records > 0 {
			timestamp := e.timestampAt(p.Committed)
			t.Records, t.AgeKnown, oldest = t.Records+p.Records, t.AgeKnown && timestamp >= 0, min(oldest, timestamp)
		}
	}
	t.Age = time.Duration(now.UnixMilli()-oldest) * time.Millisecond
}

// end is the question to the leader of a partition, and its answer.
type end struct {
	id          fsm.PartitionID
	topic       string
	leaderEpoch int32
	// offsets are the committed offsets that need a timestamp, sorted and distinct.
	offsets []int64
	// high is the high watermark, or -1 if it is unknown.
	high int64
	// timestamps is parallel to offsets, or nil if the leader has sent none. See replica.Manager.Backlog.
	timestamps []int64
}

// timestampAt returns the timestamp of the next record for a committed offset, or -1 if it is unknown.
func (e *end) timestampAt(offset int64) int64 {
	if i, found := slices.BinarySearch(e.offsets, offset); found && e.timestamps != nil {
		return e.timestamps[i]
	}
	return -1
}

// endsOf returns one question for each partition, however many groups read it. Topics without their own series need no
// timestamps.
func endsOf(topics []*Topic) map[fsm.PartitionID]*end {
	ends := map[fsm.PartitionID]*end{}
	for _, t := range topics {
		for _, p := range t.Partitions {
			id := fsm.PartitionID{Topic: t.id, Partition: p.Number}
			e := ends[id]
			if e == nil {
				e = &end{id: id, topic: t.Topic, high: -1}
				ends[id] = e
			}
			if t.Detail != series.InOther {
				e.offsets = append(e.offsets, p.Committed)
			}
		}
	}
	for _, e := range ends {
		slices.Sort(e.offsets)
		e.offsets = slices.Compact(e.offsets)
		e.offsets = e.offsets[:min(len(e.offsets), offsetsMax)]
	}
	return ends
}
