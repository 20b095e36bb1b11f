package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// MeasureTopics adds offsets, sizes and the lag of each replica to topics that [TopicOf] has taken from img. It asks
// only for their partitions, and only brokers that are not fenced.
// A value that it cannot read stays nil, with a warning.
func (c *Cluster) MeasureTopics(ctx context.Context, img *fsm.Image, topics []Topic) (warnings []string, _ error) {
	return c.WithAdminAt(ctx, img, func(ctx context.Context, admin *Admin) error {
		admin.measure(ctx, topics)
		return nil
	})
}

// MeasureSizes is like MeasureTopics, but adds only the sizes.
func (c *Cluster) MeasureSizes(ctx context.Context, img *fsm.Image, topics []Topic) (warnings []string, _ error) {
	return c.WithAdminAt(ctx, img, func(ctx context.Context, admin *Admin) error {
		admin.addSizes(ctx, topics)
		return nil
	})
}

// CopyMeasures takes the offsets and sizes from an earlier state of the topic, which has its partitions in order. So a
// caller can show the newest metadata without measuring after each change.
func (t *Topic) CopyMeasures(from Topic) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		at, found := slices.BinarySearchFunc(from.Partitions, p.Partition, func(p Partition, n int32) int { return cmp.Compare(p.Partition, n) })
		if !found {
			continue
		}
		old := from.Partitions[at]
		p.StartOffset, p.EndOffset, p.SizeBytes = old.StartOffset, old.EndOffset, old.SizeBytes
		for _, log := range old.Logs {
			if j := slices.Index(p.Replicas, log.Broker); j >= 0 && !slices.Contains(p.Offline, log.Broker) {
				p.Logs[j] = log
			}
		}
	}
}

func partitionsOf(topics []Topic) iter.Seq2[PartitionID, *Partition] {
	return func(yield func(PartitionID, *Partition) bool) {
		for _, t := range topics {
			for i := range t.Partitions {
				if !yield(PartitionID{t.Name, t.Partitions[i].Partition}, &t.Partitions[i]) {
					return
				}
			}
		}
	}
}

// onlineReplicas returns the partitions of each broker, without the replicas that are offline.
func onlineReplicas(topics []Topic) map[int32][]PartitionID {
	held := map[int32][]PartitionID{}
	for id, p := range partitionsOf(topics) {
		for _, broker := range p.Replicas {
			if !slices.Contains(p.Offline, broker) {
				held[broker] = append(held[broker], id)
			}
		}
	}
	return held
}

// measure reads the log end offsets after the high watermarks, so that a replica in the ISR never shows a lag.
func (a *Admin) measure(ctx context.Context, topics []Topic) {
	leaders, held := map[PartitionID]int32{}, onlineReplicas(topics)
	for id, p := range partitionsOf(topics) {
		if p.Leader >= 0 {
			leaders[id] = p.Leader
		}
	}
	var start, end map[PartitionID]Offset
	var dirs map[int32]*kmsg.DescribeLogDirsResponse
	var silent map[int32]error
	var all sync.WaitGroup
	all.Go(func() { start = a.OffsetsAt(ctx, leaders, OffsetStart) })
	all.Go(func() { end = a.OffsetsAt(ctx, leaders, OffsetEnd) })
	all.Go(func() { dirs, silent = AskEach[*kmsg.DescribeLogDirsResponse](ctx, a, logDirsRequests(held)) })
	all.Wait()
	a.setSizes(topics, dirs, silent)
	maps.DeleteFunc(held, func(broker int32, _ []PartitionID) bool { return silent[broker] != nil })
	logEnds := a.replicaOffsets(ctx, held, OffsetEnd, debugReplica)
	for id, p := range partitionsOf(topics) {
		if p.Leader >= 0 && silent[p.Leader] == nil {
			p.StartOffset, p.EndOffset = a.known(start[id]), a.known(end[id])
		}
		for i := range p.Logs {
			log := &p.Logs[i]
			if o, asked := logEnds[replicaID{id, log.Broker}]; asked {
				log.EndOffset = a.known(o)
			}
			if log.EndOffset != nil && p.EndOffset != nil {
				log.Lag = new(max(*p.EndOffset-*log.EndOffset, 0))
			}
		}
	}
}

// known returns the offset, or warns and returns nil.
func (a *Admin) known(o Offset) *int64 {
	if o.Err != nil {
		a.leaveOut("offsets", o.Err)
		return nil
	}
	return &o.Offset
}

func (a *Admin) addSizes(ctx context.Context, topics []Topic) {
	dirs, silent := AskEach[*kmsg.DescribeLogDirsResponse](ctx, a, logDirsRequests(onlineReplicas(topics)))
	a.setSizes(topics, dirs, silent)
}

// logDirsRequests needs the partitions of a topic to be adjacent.
func logDirsRequests(held map[int32][]PartitionID) map[int32]kmsg.Request {
	requests := map[int32]kmsg.Request{}
	for broker, list := range held {
		req := kmsg.NewPtrDescribeLogDirsRequest()
		for _, id := range list {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != id.Topic {
				req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: id.Topic})
			}
			t := &req.Topics[len(req.Topics)-1]
			t.Partitions = append(t.Partitions, id.Partition)
		}
		requests[broker] = req
	}
	return requests
}

func (a *Admin) setSizes(topics []Topic, dirs map[int32]*kmsg.DescribeLogDirsResponse, silent map[int32]error) {
	a.warnSilent(silent)
	logs := map[replicaID]ReplicaLog{}
	for broker, resp := range dirs {
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			a.leaveOut("sizes", err)
		}
		for id, log := range logsIn(resp) {
			logs[replicaID{id, broker}] = log
		}
	}
	for id, p := range partitionsOf(topics) {
		for i := range p.Logs {
			found := logs[replicaID{id, p.Logs[i].Broker}]
			p.Logs[i].Path, p.Logs[i].SizeBytes = found.Path, found.SizeBytes
			if found.SizeBytes != nil && (p.SizeBytes == nil || *found.SizeBytes > *p.SizeBytes) {
				p.SizeBytes = found.SizeBytes
			}
		}
	}
}

// logsIn returns the path and the size of each replica in a response.
func logsIn(resp *kmsg.DescribeLogDirsResponse) iter.Seq2[PartitionID, ReplicaLog] {
	return func(yield func(PartitionID, ReplicaLog) bool) {
		for _, dir := range resp.Dirs {
			for _, t := range dir.Topics {
				for _, p := range t.Partitions {
					if !yield(PartitionID{t.Topic, p.Partition}, ReplicaLog{Path: dir.Dir, SizeBytes: new(p.Size)}) {
						return
					}
				}
			}
		}
	}
}

// warnSilent warns once, because all brokers fail alike on a machine that cannot reach their network.
func (a *Admin) warnSilent(silent map[int32]error) {
	switch brokers := slices.Sorted(maps.Keys(silent)); {
	case len(brokers) == 1:
		a.leaveOut("values", silent[brokers[0]])
	case len(brokers) > 1:
		a.leaveOut("values", fmt.Errorf("%w; the requests to brokers %s failed too", silent[brokers[0]], IDs(brokers[1:])))
	}
}

// leaveOut warns once that a part of the result is missing.
func (a *Admin) leaveOut(what string, err error) {
	warning := fmt.Sprintf("some %s are missing: %v", what, err)
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		warning = what + " are not shown, because they need Describe on the cluster"
	case errors.Is(err, kerr.TopicAuthorizationFailed) && what == "configs":
		warning = "configs are not shown, because they need DescribeConfigs on the topic"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		warning = what + " are not shown, because they need Describe on the topic"
	}
	if !slices.Contains(a.Warnings, warning) {
		a.Warnings = append(a.Warnings, warning)
	}
}
