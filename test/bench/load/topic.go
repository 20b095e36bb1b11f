package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"

	"github.com/twmb/franz-go/pkg/kadm"
)

// segmentBytes is the size of a segment, and also the retention of a partition.
// So a partition has at most two segments.
const segmentBytes = 128 << 20

// topic is where one side of a load runs. For the bare copies, it stands for all their files.
type topic struct {
	system     *system
	load       load
	side       side
	name       string
	partitions int
	id         [16]byte
	// leaders has the partitions of each leader, by its address.
	leaders map[string][]int32
	// neighbour is a second topic that some workloads add.
	neighbour *topic
}

func newTopic(on *system, l load, s side) *topic {
	// A deleted topic's name is not used again, because its deletion takes a while.
	name := fmt.Sprintf("%s-%s-%08x", l.name, s.name, rand.Uint32())
	return &topic{system: on, load: l, side: s, name: name, partitions: cmp.Or(s.partitions, l.partitions, fewPartitions)}
}

func (t *topic) isBare() bool { return t.system.name == limit }

// create creates the topic, waits for its leaders, and fills it if the load needs that.
func (t *topic) create(ctx context.Context) error {
	if !t.isBare() {
		size := strconv.Itoa(segmentBytes)
		// A follower that left the ISR would make a system look faster. With this min ISR, the turn fails instead.
		configs := map[string]*string{"segment.bytes": &size, "retention.bytes": &size, "min.insync.replicas": new(strconv.Itoa(replicas))}
		if t.side.durable {
			configs["flush.messages"] = new("1")
		}
		if _, err := t.system.admin.CreateTopic(ctx, int32(t.partitions), replicas, configs, t.name); err != nil {
			return fmt.Errorf("create topic %s: %w", t.name, err)
		}
		if err := retry(ctx, func() error { return t.findLeaders(ctx) }); err != nil {
			return fmt.Errorf("wait for the leaders of %s: %w", t.name, err)
		}
	}
	if t.load.filled {
		return fill(ctx, t)
	}
	return nil
}

// findLeaders fails unless every partition has a leader that responds.
func (t *topic) findLeaders(ctx context.Context) error {
	if _, err := t.ends(ctx); err != nil {
		return err
	}
	metadata, err := t.system.admin.Metadata(ctx, t.name)
	if err != nil {
		return err
	}
	addresses := map[int32]string{}
	for _, b := range metadata.Brokers {
		addresses[b.NodeID] = fmt.Sprintf("%s:%d", b.Host, b.Port)
	}
	t.id, t.leaders = metadata.Topics[t.name].ID, map[string][]int32{}
	for _, p := range metadata.Topics[t.name].Partitions.Sorted() {
		t.leaders[addresses[p.Leader]] = append(t.leaders[addresses[p.Leader]], p.Partition)
	}
	if len(t.leaders) != replicas || t.leaders[""] != nil {
		return fmt.Errorf("the partitions have %d leaders, expected %d live ones", len(t.leaders), replicas)
	}
	return nil
}

// ends returns the end offsets of all partitions.
func (t *topic) ends(ctx context.Context) (kadm.ListedOffsets, error) {
	ends, err := t.system.admin.ListEndOffsets(ctx, t.name)
	if err = cmp.Or(err, ends.Error()); err == nil && len(ends[t.name]) != t.partitions {
		err = fmt.Errorf("got %d partitions, expected %d", len(ends[t.name]), t.partitions)
	}
	if err != nil {
		return nil, fmt.Errorf("list the end offsets of %s: %w", t.name, err)
	}
	return ends, nil
}

// produced returns the number of records that the topic has ever received.
func (t *topic) produced(ctx context.Context) (records int64, _ error) {
	ends, err := t.ends(ctx)
	ends.Each(func(end kadm.ListedOffset) { records += end.Offset })
	return records, err
}

// release deletes the records of a turn, so that they do not occupy the page cache during the turns of other systems. A
// topic with many partitions keeps them, because a new segment for each would cost more than the turn.
func (t *topic) release(ctx context.Context) error {
	switch {
	case t.load.filled:
		return nil
	case t.isBare():
		return t.remove(ctx)
	case t.partitions > fewPartitions:
		return nil
	}
	ends, err := t.ends(ctx)
	if err != nil {
		return err
	}
	deleted, err := t.system.admin.DeleteRecords(ctx, ends.Offsets())
	if err = cmp.Or(err, deleted.Error()); err != nil {
		return fmt.Errorf("delete the records of %s: %w", t.name, err)
	}
	return nil
}

func (t *topic) remove(ctx context.Context) (err error) {
	if t.isBare() {
		for i := range replicas {
			files, _ := filepath.Glob(filepath.Join(t.system.dir(i), "*")) // the pattern is valid
			for _, file := range files {
				err = errors.Join(err, os.Remove(file))
			}
		}
		return err
	}
	if _, err := t.system.admin.DeleteTopic(ctx, t.name); err != nil {
		return fmt.Errorf("delete topic %s: %w", t.name, err)
	}
	if t.neighbour != nil {
		return t.neighbour.remove(ctx)
	}
	return nil
}
