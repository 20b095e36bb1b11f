// Package txn reads the transactions of a cluster from its coordinators and partition leaders. It changes the cluster
// only in [Resolve], which ends a transaction that hangs.
package txn

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	groups "github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// transactionStates has the spelling that brokers demand in a filter.
var transactionStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence", "CompleteCommit", "CompleteAbort", "Dead", "Blocked"}

// ListedTransaction is the summary of a transactional id.
type ListedTransaction struct {
	TransactionalID string `json:"transactional_id"`
	State           string `json:"state"`
	ProducerID      int64  `json:"producer_id"`
	Coordinator     int32  `json:"coordinator"`
}

// Transaction is a transactional id with its current or last transaction.
type Transaction struct {
	ListedTransaction
	ProducerEpoch int16 `json:"producer_epoch"`
	TimeoutMs     int32 `json:"timeout_ms"`
	// StartMs is nil if the producer has not begun a transaction.
	StartMs *int64 `json:"start_ms"`
	// Partitions are named like orders-0. A complete transaction has none.
	Partitions []string `json:"partitions"`
	// Err is set if the id could not be described. Only its name is valid then.
	Err error `json:"-"`
}

// List lists the transactional ids in the given states, or all of them. They are sorted.
func List(ctx context.Context, c *inspect.Cluster, states []string) (r inspect.Result[[]ListedTransaction], err error) {
	r.Value = []ListedTransaction{}
	r.Warnings, err = c.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
		req := kmsg.NewPtrListTransactionsRequest()
		for _, state := range states {
			if i := slices.IndexFunc(transactionStates, func(known string) bool { return strings.EqualFold(known, state) }); i >= 0 {
				state = transactionStates[i]
			}
			req.StateFilters = append(req.StateFilters, state)
		}
		for _, shard := range admin.Kafka.RequestSharded(ctx, req) {
			if shard.Err != nil {
				return shard.Err
			}
			resp := shard.Resp.(*kmsg.ListTransactionsResponse)
			if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
				return err
			}
			if len(resp.UnknownStateFilters) > 0 {
				return exit.Usage("`skiff txn list --help` lists the states", "%q is not a state of a transaction",
					resp.UnknownStateFilters[0])
			}
			for _, t := range resp.TransactionStates {
				r.Value = append(r.Value, ListedTransaction{t.TransactionalID, t.TransactionState, t.ProducerID, shard.Meta.NodeID})
			}
		}
		admin.Warnings = append(admin.Warnings, admin.LeaderlessWarning(ctx, nil, fsm.TransactionsTopic)...)
		return nil
	})
	slices.SortFunc(r.Value, func(a, b ListedTransaction) int { return cmp.Compare(a.TransactionalID, b.TransactionalID) })
	return r, err
}

// Describe returns one element for each id. If __transaction_state does not exist, it skips the request,
// because FindCoordinator would create that topic. img is as for [inspect.Cluster.WithAdminAt].
func Describe(ctx context.Context, c *inspect.Cluster, img *fsm.Image, ids []string) (r inspect.Result[[]Transaction], err error) {
	r.Warnings, err = c.WithAdminAt(ctx, img, func(ctx context.Context, admin *inspect.Admin) error {
		there, err := admin.HasTopic(ctx, fsm.TransactionsTopic)
		if errors.Is(err, kerr.TopicAuthorizationFailed) { // the right on the id is enough, as for Kafka's tool
			there, err = true, nil
		}
		if err != nil {
			return err
		}
		for _, id := range ids {
			t := Transaction{ListedTransaction: ListedTransaction{TransactionalID: id}, Err: kerr.TransactionalIDNotFound}
			if there {
				t.Err = admin.RetryDial(ctx, func() error { return describeTransaction(ctx, admin, &t) })
			}
			r.Value = append(r.Value, t)
		}
		return nil
	})
	return r, err
}

// describeTransaction fills in the id that t names.
func describeTransaction(ctx context.Context, a *inspect.Admin, t *Transaction) error {
	shard := a.Kafka.RequestSharded(ctx,
		&kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{t.TransactionalID}})[0]
	if shard.Err != nil {
		return shard.Err
	}
	states := shard.Resp.(*kmsg.DescribeTransactionsResponse).TransactionStates
	if len(states) != 1 {
		return fmt.Errorf("broker %d described %d transactional ids, expected 1", shard.Meta.NodeID, len(states))
	}
	*t = transactionOf(states[0], shard.Meta.NodeID)
	return t.Err
}

func transactionOf(s kmsg.DescribeTransactionsResponseTransactionState, coordinator int32) Transaction {
	t := Transaction{
		ListedTransaction: ListedTransaction{s.TransactionalID, s.State, s.ProducerID, coordinator},
		ProducerEpoch:     s.ProducerEpoch, TimeoutMs: s.TimeoutMillis,
		Partitions: []string{}, Err: kerr.ErrorForCode(s.ErrorCode),
	}
	if s.StartTimestamp >= 0 {
		t.StartMs = &s.StartTimestamp
	}
	slices.SortFunc(s.Topics, func(a, b kmsg.DescribeTransactionsResponseTransactionStateTopic) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
	for _, topic := range s.Topics {
		for _, n := range topic.Partitions {
			t.Partitions = append(t.Partitions, fmt.Sprintf("%s-%d", topic.Topic, n))
		}
	}
	return t
}

// transactionsOf asks all coordinators for the transactional ids of some producer ids. A producer id is missing from
// the result only if no coordinator has it.
//
// ListTransactions alone does not prove that. It silently omits the partitions of __transaction_state that have no
// leader, and the ids that the caller may not describe. So each leader must also describe an unused id for each of its
// partitions, before and after the list.
func transactionsOf(ctx context.Context, a *inspect.Admin, producers []int64) (map[int64]Transaction, error) {
	probes, err := coordinatorProbes(ctx, a)
	if err != nil {
		return nil, err
	}
	found := map[int64]Transaction{}
	for _, broker := range slices.Sorted(maps.Keys(probes)) {
		list, err := askCoordinator(ctx, a, broker, probes[broker], producers)
		if errors.Is(err, kerr.TransactionalIDAuthorizationFailed) {
			return nil, exit.Failed("a super user can grant it with `skiff acl add --allow-principal PRINCIPAL --operation describe --transactional-id '*'`",
				"the search for hanging transactions needs Describe on all transactional ids")
		}
		if err != nil {
			return nil, exit.Failed("repeat the command when `skiff explain "+
				fsm.TransactionsTopic+"` shows a leader for each partition",
				"cannot ask the transaction coordinator on broker %d: %w", broker, err)
		}
		for _, t := range list {
			found[t.ProducerID] = t
		}
	}
	return found, nil
}

// coordinatorProbes returns, by leader, an unused transactional id for each partition of __transaction_state.
func coordinatorProbes(ctx context.Context, a *inspect.Admin) (map[int32][]string, error) {
	topics, err := a.ListTopicsWithInternal(ctx, fsm.TransactionsTopic)
	if err != nil {
		return nil, err
	}
	partitions := topics[fsm.TransactionsTopic].Partitions
	if len(partitions) == 0 {
		return nil, exit.Failed("after a restore, `skiff quorum confirm` recovers it; otherwise start a transactional producer, which creates it",
			"a partition has an open transaction, but the topic %s does not exist", fsm.TransactionsTopic)
	}
	probes, probed := map[int32][]string{}, map[int32]bool{}
	for len(probed) < len(partitions) {
		id := rand.Text()
		n := groups.PartitionOf(id, int32(len(partitions)))
		leader := partitions[n].Leader
		if leader < 0 {
			name := fmt.Sprintf("%s-%d", fsm.TransactionsTopic, n)
			return nil, exit.Failed("run `skiff explain "+name+"`",
				"cannot ask the transaction coordinator of %s, because it has no leader", name)
		}
		if !probed[n] {
			probed[n], probes[leader] = true, append(probes[leader], id)
		}
	}
	return probes, nil
}

// askCoordinator describes the ids of the producers on one broker, which must coordinate the probes.
func askCoordinator(ctx context.Context, a *inspect.Admin, broker int32, probes []string, producers []int64) ([]Transaction, error) {
	if _, err := describeAt(ctx, a, broker, probes); err != nil {
		return nil, err
	}
	req := kmsg.NewPtrListTransactionsRequest()
	req.ProducerIDFilters = producers
	resp, err := req.RequestWith(ctx, a.Kafka.Broker(int(broker)))
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	ids := slices.Clone(probes)
	for _, t := range resp.TransactionStates {
		ids = append(ids, t.TransactionalID)
	}
	return describeAt(ctx, a, broker, ids)
}

// describeAt returns those of the ids that exist. It fails unless the broker coordinates all of them.
func describeAt(ctx context.Context, a *inspect.Admin, broker int32, ids []string) (list []Transaction, _ error) {
	resp, err := (&kmsg.DescribeTransactionsRequest{TransactionalIDs: ids}).RequestWith(ctx, a.Kafka.Broker(int(broker)))
	if err != nil {
		return nil, err
	}
	for _, s := range resp.TransactionStates {
		switch t := transactionOf(s, broker); {
		case t.Err == nil:
			list = append(list, t)
		case !errors.Is(t.Err, kerr.TransactionalIDNotFound):
			return nil, t.Err
		}
	}
	return list, nil
}
