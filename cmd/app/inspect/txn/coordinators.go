package txn

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	groups "github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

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
			return nil, exit.Failed("repeat the command when `skiff explain "+fsm.TransactionsTopic+"` shows a leader for each partition",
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
			return nil, exit.Failed("run `skiff explain "+name+"`", "cannot ask the transaction coordinator of %s, because it has no leader", name)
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
