package inspect

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The special timestamps of [Admin.OffsetsAt].
const (
	// OffsetEnd asks for the high watermark.
	OffsetEnd = -1
	// OffsetStart asks for the log start offset.
	OffsetStart = -2
	// OffsetStable asks for the last stable offset. The protocol has no such timestamp, but an isolation level.
	OffsetStable = math.MinInt64
)

// The replica ids of ListOffsets. With debugReplica, any replica responds with its own log end offset.
const consumerReplica, debugReplica = -1, -2

// PartitionID names a partition.
type PartitionID struct {
	Topic     string
	Partition int32
}

// String returns for example "orders-0".
func (id PartitionID) String() string { return fmt.Sprintf("%s-%d", id.Topic, id.Partition) }

func comparePartitionIDs(a, b PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// Offset is the result for one partition. Offset is -1 if no record is as new as the requested time.
type Offset struct {
	Offset int64
	Err    error
}

// replicaID names the log of a partition on one broker.
type replicaID struct {
	PartitionID
	broker int32
}

// OffsetsAt returns the first offset at or after a Unix time in milliseconds, or OffsetStart or OffsetEnd. leaders has
// the leader of each partition. Unlike kadm it does not retry, so a broker that is down fails only its own partitions.
func (a *Admin) OffsetsAt(ctx context.Context, leaders map[PartitionID]int32, timestamp int64) map[PartitionID]Offset {
	offsets, wanted := make(map[PartitionID]Offset, len(leaders)), map[int32][]PartitionID{}
	for id, leader := range leaders {
		if leader < 0 {
			offsets[id] = Offset{Err: kerr.LeaderNotAvailable}
		} else {
			wanted[leader] = append(wanted[leader], id)
		}
	}
	for id, o := range a.replicaOffsets(ctx, wanted, timestamp, consumerReplica) {
		offsets[id.PartitionID] = o
	}
	return offsets
}

// replicaOffsets sends one ListOffsets request to each broker of wanted. The result has an element for each partition.
func (a *Admin) replicaOffsets(ctx context.Context, wanted map[int32][]PartitionID, timestamp int64, replica int32) map[replicaID]Offset {
	requests := map[int32]kmsg.Request{}
	for broker, list := range wanted {
		req := kmsg.NewPtrListOffsetsRequest()
		req.ReplicaID, req.TimeoutMillis = replica, 0 // the time for tiered storage; the client would wait that much longer
		for _, id := range slices.SortedFunc(slices.Values(list), comparePartitionIDs) {
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != id.Topic {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: id.Topic})
			}
			p, t := kmsg.NewListOffsetsRequestTopicPartition(), &req.Topics[len(req.Topics)-1]
			if p.Partition, p.Timestamp = id.Partition, timestamp; timestamp == OffsetStable {
				p.Timestamp, req.IsolationLevel = OffsetEnd, 1
			}
			t.Partitions = append(t.Partitions, p)
		}
		requests[broker] = req
	}
	responses, failed := AskEach[*kmsg.ListOffsetsResponse](ctx, a, requests)
	offsets := map[replicaID]Offset{}
	for broker, list := range wanted {
		for _, id := range list {
			offsets[replicaID{id, broker}] = Offset{Err: cmp.Or[error](failed[broker], kerr.UnknownTopicOrPartition)}
		}
	}
	for broker, resp := range responses {
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				offsets[replicaID{PartitionID{t.Topic, p.Partition}, broker}] = Offset{p.Offset, kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}
	return offsets
}

// AskEach sends the requests to their brokers concurrently, each once. Each broker is in exactly one of the results.
func AskEach[R kmsg.Response](ctx context.Context, a *Admin, requests map[int32]kmsg.Request) (map[int32]R, map[int32]error) {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout/3)
	defer cancel()
	brokers := slices.Collect(maps.Keys(requests))
	raw, errs := make([]kmsg.Response, len(brokers)), make([]error, len(brokers))
	var all sync.WaitGroup
	for i, id := range brokers {
		all.Go(func() { raw[i], errs[i] = a.Kafka.Broker(int(id)).Request(ctx, requests[id]) })
	}
	all.Wait()
	responses, failed := map[int32]R{}, map[int32]error{}
	for i, id := range brokers {
		if errs[i] != nil {
			failed[id] = fmt.Errorf("broker %d did not respond: %w", id, errs[i])
		} else {
			responses[id] = raw[i].(R)
		}
	}
	if len(failed) > 0 {
		a.Kafka.ForceMetadataRefresh() // a broker may have a new address
	}
	return responses, failed
}

// ListOnEachBroker sends a request to all live brokers. It warns about those that fail, unless none responds.
func ListOnEachBroker[Q kmsg.Request, R kmsg.Response](ctx context.Context, a *Admin, request func() Q, code func(R) int16) (map[int32]R, error) {
	brokers, err := a.MetadataOf(ctx, nil)
	if err != nil {
		return nil, err
	}
	requests := map[int32]kmsg.Request{}
	for _, b := range brokers.Brokers {
		requests[b.NodeID] = request()
	}
	responses, failed := AskEach[R](ctx, a, requests)
	for broker, resp := range responses {
		if err := kerr.ErrorForCode(code(resp)); err != nil {
			failed[broker] = fmt.Errorf("broker %d: %w", broker, err)
		}
	}
	for _, broker := range slices.Sorted(maps.Keys(failed)) {
		if len(responses) == 0 {
			return nil, failed[broker]
		}
		a.Warnings = append(a.Warnings, fmt.Sprint("the list may be incomplete: ", failed[broker]))
	}
	return responses, nil
}
