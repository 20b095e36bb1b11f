package txn

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
)

// OpenTransaction is a transaction without a marker in one partition. It hangs if its coordinator does not have that
// partition in an open transaction, because then no marker will come (I27).
type OpenTransaction struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// StartOffset is the offset of its first record.
	StartOffset   int64 `json:"start_offset"`
	ProducerID    int64 `json:"producer_id"`
	ProducerEpoch int16 `json:"producer_epoch"`
	// LastWriteMs is the timestamp of the producer's last batch.
	LastWriteMs int64 `json:"last_write_ms"`
	// Owner is the transactional id that has the producer id, or nil. It may describe another transaction.
	Owner *Transaction `json:"owner"`
}

// PartitionName returns a name such as orders-0.
func (t OpenTransaction) PartitionName() string { return fmt.Sprintf("%s-%d", t.Topic, t.Partition) }

func (t OpenTransaction) hangs() bool {
	return t.Owner == nil || !slices.Contains(t.Owner.Partitions, t.PartitionName())
}

func compareOpen(a, b OpenTransaction) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic),
		cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.StartOffset, b.StartOffset))
}

// Hanging searches the given topics, or all of them. It fails if it cannot ask every coordinator, and warns
// if it cannot read every partition.
func Hanging(ctx context.Context, c *inspect.Cluster, topics []string) (r inspect.Result[[]OpenTransaction], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
		details, err := admin.ListTopicsWithInternal(ctx, topics...)
		if err != nil {
			return err
		}
		for _, topic := range details.Sorted() {
			if topic.Err != nil {
				return exit.Failed(advice.ForError(topic.Err), "%s: %s", topic.Topic, advice.KafkaMessage(topic.Err, ""))
			}
		}
		r.Value, err = searchHanging(ctx, admin, details.TopicsSet())
		return err
	})
	return r, err
}

func searchHanging(ctx context.Context, a *inspect.Admin, partitions kadm.TopicsSet) ([]OpenTransaction, error) {
	open, unread := OpenIn(ctx, a, partitions)
	if unread != nil {
		a.Warnings = append(a.Warnings, fmt.Sprint("the result may be incomplete: ", unread))
	}
	return HangingAmong(ctx, a, open)
}

// OpenIn asks the leaders of the partitions. It returns what it has found, sorted, and the first failure.
func OpenIn(ctx context.Context, a *inspect.Admin, partitions kadm.TopicsSet) (open []OpenTransaction, failed error) {
	req := kmsg.NewPtrDescribeProducersRequest()
	for _, t := range partitions.Sorted() {
		req.Topics = append(req.Topics, kmsg.DescribeProducersRequestTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	if len(req.Topics) == 0 {
		return nil, nil
	}
	for _, shard := range a.Kafka.RequestSharded(ctx, req) {
		if shard.Err != nil {
			failed = cmp.Or(failed, shard.Err)
			continue
		}
		for _, t := range shard.Resp.(*kmsg.DescribeProducersResponse).Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil && failed == nil {
					failed = fmt.Errorf("%s-%d: %w", t.Topic, p.Partition, err)
				}
				for _, producer := range p.ActiveProducers {
					if producer.CurrentTxnStartOffset >= 0 {
						open = append(open, OpenTransaction{
							Topic: t.Topic, Partition: p.Partition, StartOffset: producer.CurrentTxnStartOffset,
							ProducerID: producer.ProducerID, ProducerEpoch: int16(producer.ProducerEpoch),
							LastWriteMs: producer.LastTimestamp,
						})
					}
				}
			}
		}
	}
	slices.SortFunc(open, compareOpen)
	return open, failed
}

// HangingAmong sets the owners of open transactions, and returns those that hang. A transaction can end while the
// coordinators are asked, so it counts only if it is still open afterwards.
func HangingAmong(ctx context.Context, a *inspect.Admin, open []OpenTransaction) ([]OpenTransaction, error) {
	hanging := []OpenTransaction{}
	if len(open) == 0 {
		return hanging, nil
	}
	var producers []int64
	for _, t := range open {
		producers = append(producers, t.ProducerID)
	}
	slices.Sort(producers)
	owners, err := transactionsOf(ctx, a, slices.Compact(producers))
	if err != nil {
		return nil, err
	}
	var partitions kadm.TopicsSet
	for i := range open {
		t := &open[i]
		if owner, ok := owners[t.ProducerID]; ok {
			t.Owner = &owner
		}
		if t.hangs() {
			partitions.Add(t.Topic, t.Partition)
		}
	}
	still, err := OpenIn(ctx, a, partitions)
	for _, t := range open {
		if _, found := slices.BinarySearchFunc(still, t, compareOpen); found && t.hangs() {
			hanging = append(hanging, t)
		}
	}
	return hanging, err
}

// Resolution says how to end a hanging transaction in one partition.
type Resolution struct {
	Topic       string
	Partition   int32
	StartOffset int64
	Commit      bool
	// DryRun only checks that the transaction hangs.
	DryRun bool
}

// Resolve writes the marker of a hanging transaction. It refuses any other transaction, because its
// coordinator could give the other partitions another outcome.
func Resolve(ctx context.Context, c *inspect.Cluster, how Resolution) (r inspect.Result[OpenTransaction], err error) {
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
		r.Value = OpenTransaction{Topic: how.Topic, Partition: how.Partition, StartOffset: how.StartOffset}
		open, err := OpenIn(ctx, admin, kadm.TopicsSet{how.Topic: {how.Partition: {}}})
		if refused, ok := errors.AsType[*kerr.Error](err); ok {
			return exit.Failed(advice.ForError(refused), "%s: %s", r.Value.PartitionName(), advice.KafkaMessage(refused, ""))
		} else if err != nil {
			return err
		}
		notOpen := exit.Failed("`skiff txn hanging` lists the hanging transactions",
			"%s has no open transaction that starts at offset %d", r.Value.PartitionName(), how.StartOffset)
		i, found := slices.BinarySearchFunc(open, r.Value, compareOpen)
		if !found {
			return notOpen
		}
		hanging, err := HangingAmong(ctx, admin, open[i:i+1])
		switch r.Value = open[i]; {
		case err != nil:
			return err
		case !r.Value.hangs():
			return exit.Failed("wait for its timeout, or start a producer with that id; the coordinator then ends it in all partitions",
				"the transaction does not hang: the coordinator has it in state %s, with the transactional id %q",
				r.Value.Owner.State, r.Value.Owner.TransactionalID)
		case len(hanging) == 0:
			return notOpen
		case how.DryRun:
			return nil
		}
		return writeMarker(ctx, admin, r.Value, how.Commit)
	})
	return r, err
}

// writeMarker sends an operator's marker. The leader ignores its coordinator epoch.
func writeMarker(ctx context.Context, a *inspect.Admin, t OpenTransaction, commit bool) error {
	req := &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: t.ProducerID, ProducerEpoch: t.ProducerEpoch, Committed: commit,
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.Topic, Partitions: []int32{t.Partition}}},
	}}}
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err != nil {
		return err
	}
	if len(resp.Markers) != 1 || len(resp.Markers[0].Topics) != 1 || len(resp.Markers[0].Topics[0].Partitions) != 1 {
		return fmt.Errorf("the WriteTxnMarkers response lacks %s", t.PartitionName())
	}
	if err := kerr.ErrorForCode(resp.Markers[0].Topics[0].Partitions[0].ErrorCode); err != nil {
		return exit.Failed(cmp.Or(advice.ForError(err), "`skiff txn hanging` shows whether the transaction is still open"),
			"write the marker to %s: %s", t.PartitionName(), advice.KafkaMessage(err, ""))
	}
	return nil
}
