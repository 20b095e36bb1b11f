package txn

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
)

// openMax limits the open transactions that one coordinator describes for a survey.
const openMax = 1000

// IsOpen reports whether the id has a transaction that lacks markers.
func (t ListedTransaction) IsOpen() bool {
	return t.State == "Ongoing" || strings.HasPrefix(t.State, "Prepare")
}

// OpenFor returns the age of an open transaction, or 0.
func (t Transaction) OpenFor(now time.Time) time.Duration {
	if !t.IsOpen() || t.StartMs == nil {
		return 0
	}
	return max(now.Sub(time.UnixMilli(*t.StartMs)), 0)
}

// Timeout returns the age at which the coordinator aborts a transaction.
func (t Transaction) Timeout() time.Duration { return inspect.Milliseconds(int64(t.TimeoutMs)) }

// Survey has the transactional ids of all coordinators that have responded.
type Survey struct {
	// Open has the ids with an open transaction, oldest first. Others has the rest, by name.
	Open   []Transaction       `json:"open"`
	Others []ListedTransaction `json:"others"`
}

// ReadSurvey lists all transactional ids, and describes the open ones. img is as for [inspect.Cluster.WithAdminAt].
func ReadSurvey(ctx context.Context, c *inspect.Cluster, img *fsm.Image) (r inspect.Result[Survey], err error) {
	s := Survey{Open: []Transaction{}, Others: []ListedTransaction{}}
	r.Warnings, err = c.WithAdminAt(ctx, img, func(ctx context.Context, a *inspect.Admin) error {
		lists, err := inspect.ListOnEachBroker(ctx, a, kmsg.NewPtrListTransactionsRequest,
			func(resp *kmsg.ListTransactionsResponse) int16 { return resp.ErrorCode })
		a.Warnings = append(a.Warnings, a.LeaderlessWarning(ctx, img, fsm.TransactionsTopic)...)
		for broker, resp := range lists {
			var open []ListedTransaction
			for _, state := range resp.TransactionStates {
				t := ListedTransaction{state.TransactionalID, state.TransactionState, state.ProducerID, broker}
				if t.IsOpen() && len(open) < openMax {
					open = append(open, t)
				} else {
					s.Others = append(s.Others, t)
				}
			}
			s.describe(ctx, a, open)
		}
		return err
	})
	now := time.Now()
	slices.SortFunc(s.Open, func(a, b Transaction) int {
		return cmp.Or(cmp.Compare(b.OpenFor(now), a.OpenFor(now)), cmp.Compare(a.TransactionalID, b.TransactionalID))
	})
	slices.SortFunc(s.Others, func(a, b ListedTransaction) int { return cmp.Compare(a.TransactionalID, b.TransactionalID) })
	r.Value = s
	return r, err
}

// describe adds ids of one coordinator that were listed as open. Some have completed since.
func (s *Survey) describe(ctx context.Context, a *inspect.Admin, listed []ListedTransaction) {
	if len(listed) == 0 {
		return
	}
	ids := make([]string, len(listed))
	for i, t := range listed {
		ids[i] = t.TransactionalID
	}
	described, err := describeAt(ctx, a, listed[0].Coordinator, ids)
	if err != nil {
		a.Warnings = append(a.Warnings,
			fmt.Sprintf("cannot describe the open transactions on broker %d: %v", listed[0].Coordinator, err))
		s.Others = append(s.Others, listed...)
	}
	for _, t := range described {
		if t.IsOpen() {
			s.Open = append(s.Open, t)
		} else {
			s.Others = append(s.Others, t.ListedTransaction)
		}
	}
}

// BlockedPartition is a partition with an open transaction. Consumers with read_committed stop at Stable.
type BlockedPartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Stable    int64  `json:"last_stable_offset"`
	End       int64  `json:"end"`
}

// Held returns the number of offsets that consumers with read_committed cannot read yet.
func (p BlockedPartition) Held() int64 { return p.End - p.Stable }

// BlockedPartitions examines all partitions, and returns the blocked ones by their names, such as orders-0. It needs
// only Describe. img is as for [inspect.Cluster.WithAdminAt].
func BlockedPartitions(ctx context.Context, c *inspect.Cluster, img *fsm.Image) (r inspect.Result[map[string]BlockedPartition], err error) {
	r.Value = map[string]BlockedPartition{}
	r.Warnings, err = c.WithAdminAt(ctx, img, func(ctx context.Context, a *inspect.Admin) error {
		all, err := (&kmsg.MetadataRequest{}).RequestWith(ctx, a.Kafka)
		if err != nil {
			return err
		}
		leaders, unread := inspect.LeadersByPartition(inspect.LeadersIn(all)), 0
		// first, so that a write in between does not look like a transaction
		ends := a.OffsetsAt(ctx, leaders, inspect.OffsetEnd)
		for id, stable := range a.OffsetsAt(ctx, leaders, inspect.OffsetStable) {
			if end := ends[id]; end.Err != nil || stable.Err != nil {
				unread++
			} else if stable.Offset < end.Offset {
				r.Value[id.String()] = BlockedPartition{id.Topic, id.Partition, stable.Offset, end.Offset}
			}
		}
		if unread > 0 {
			a.Warnings = append(a.Warnings,
				fmt.Sprintf("%d of %d partitions were not checked, because no leader has responded", unread, len(leaders)))
		}
		return nil
	})
	return r, err
}

// HangingIn is like [Hanging], but searches only the result of [BlockedPartitions].
func HangingIn(ctx context.Context, c *inspect.Cluster, img *fsm.Image, blocked map[string]BlockedPartition) (r inspect.Result[[]OpenTransaction], err error) {
	var partitions kadm.TopicsSet
	for _, p := range blocked {
		partitions.Add(p.Topic, p.Partition)
	}
	r.Warnings, err = c.WithAdminAt(ctx, img, func(ctx context.Context, a *inspect.Admin) (err error) {
		r.Value, err = searchHanging(ctx, a, partitions)
		return err
	})
	return r, err
}
