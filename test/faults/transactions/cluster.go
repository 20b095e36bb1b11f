package transactions

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// leaders returns the partitions of a topic. It bypasses the client's cache of metadata.
func (w *Workload) leaders(ctx context.Context, t Topic) ([]kmsg.MetadataResponseTopicPartition, error) {
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(w.nameOf(t))}}}
	resp, err := req.RequestWith(ctx, w.admin)
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// lead makes the n-th lowest replica the leader of each partition of a topic.
func (w *Workload) lead(ctx context.Context, t Topic, n int) error {
	list, err := w.leaders(ctx, t)
	if err != nil {
		return err
	}
	var order kadm.AlterPartitionAssignmentsReq
	var wrong kadm.TopicsSet
	for _, p := range list {
		sorted := slices.Sorted(slices.Values(p.Replicas))
		if want := slices.Concat(sorted[n:], sorted[:n]); p.Leader != want[0] || p.Replicas[0] != want[0] {
			order.Assign(w.nameOf(t), p.Partition, want)
			wrong.Add(w.nameOf(t), p.Partition)
		}
	}
	if len(wrong) == 0 {
		return nil
	}
	admin := kadm.NewClient(w.admin)
	assigned, assignErr := admin.AlterPartitionAssignments(ctx, order)
	_, electErr := admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, wrong)
	return errors.Join(fmt.Errorf("%v have other leaders", wrong), assignErr, assigned.Error(), electErr)
}

// spans returns the last stable offset and the high watermark of each partition, as From, To and End.
func (w *Workload) spans(ctx context.Context, topics ...Topic) (map[Partition]Span, error) {
	admin, spans := kadm.NewClient(w.admin), map[Partition]Span{}
	for _, t := range topics {
		ends, endErr := admin.ListEndOffsets(ctx, w.nameOf(t))
		stables, stableErr := admin.ListCommittedOffsets(ctx, w.nameOf(t))
		if err := errors.Join(endErr, stableErr, ends.Error(), stables.Error()); err != nil {
			return nil, fmt.Errorf("list the offsets of %s: %w", t, err)
		}
		for number, end := range ends[w.nameOf(t)] {
			stable := stables[w.nameOf(t)][number].Offset
			spans[Partition{t, number}] = Span{From: stable, To: stable, End: end.Offset}
		}
	}
	return spans, nil
}

// stableOffsets returns a group's offset in each partition of the plain topic. It waits for pending offsets. It names
// the partitions, because a request for all of them omits those that have only a pending offset.
func (w *Workload) stableOffsets(ctx context.Context, group string) (offsets [partitions]int64, err error) {
	topic := kmsg.OffsetFetchRequestGroupTopic{Topic: w.nameOf(Plain), TopicID: w.topicIDs[Plain]}
	for number := range int32(partitions) {
		topic.Partitions = append(topic.Partitions, number)
	}
	err = retry(ctx, func() error {
		req := &kmsg.OffsetFetchRequest{
			RequireStable: true, Groups: []kmsg.OffsetFetchRequestGroup{
				{Group: group, MemberEpoch: -1, Topics: []kmsg.OffsetFetchRequestGroupTopic{topic}},
			},
		}
		resp, err := req.RequestWith(ctx, w.admin)
		if err != nil {
			return err
		}
		g := resp.Groups[0]
		if g.ErrorCode != 0 {
			return kerr.ErrorForCode(g.ErrorCode)
		}
		for _, p := range g.Topics[0].Partitions {
			offsets[p.Partition], err = p.Offset, errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
		return err
	})
	return offsets, err
}

// readPartition reads the committed values below an offset from one broker. A consumer could not show which broker has
// answered, nor that it has reached an end that has no value.
func (w *Workload) readPartition(ctx context.Context, p Partition, broker int32, end int64) (reads []Read, err error) {
	want := kmsg.NewFetchRequestTopicPartition()
	want.Partition, want.PartitionMaxBytes = p.Number, 8*fetchBytes
	for want.FetchOffset < end {
		req := kmsg.NewPtrFetchRequest()
		req.IsolationLevel, req.SessionEpoch = 1, -1
		req.Topics = []kmsg.FetchRequestTopic{
			{Topic: w.nameOf(p.Topic), TopicID: w.topicIDs[p.Topic], Partitions: []kmsg.FetchRequestTopicPartition{want}},
		}
		resp, err := req.RequestWith(ctx, w.admin.Broker(int(broker)))
		if err != nil {
			return nil, err
		}
		if len(resp.Topics) == 0 {
			return nil, fmt.Errorf("fetch %v: no topic, error code %d", p, resp.ErrorCode)
		}
		options := kgo.ProcessFetchPartitionOpts{
			Offset: want.FetchOffset, IsolationLevel: kgo.ReadCommitted(), Topic: w.nameOf(p.Topic), Partition: p.Number,
		}
		fetched, next := kgo.ProcessFetchPartition(options, &resp.Topics[0].Partitions[0], kgo.DefaultDecompressor(), nil)
		if fetched.Err != nil || next <= want.FetchOffset {
			return nil, errors.Join(fmt.Errorf("broker %d returns nothing at %v, below the last stable offset %d",
				broker, Place{p, want.FetchOffset}, end), fetched.Err)
		}
		for _, r := range fetched.Records {
			reads = append(reads, w.readOf(r))
		}
		want.FetchOffset = next
	}
	return reads, nil
}
