package state

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// describe answers a DescribeTransactions for one id. It does not wait for a write.
func (s *Transactions) describe(c *machine.Call, req *kmsg.DescribeTransactionsRequest) {
	if len(req.TransactionalIDs) != 1 || req.TransactionalIDs[0] == "" {
		s.refuse(c, kerr.InvalidRequest)
		return
	}
	e := s.entries[req.TransactionalIDs[0]]
	if e == nil || e.phase == dead {
		s.refuse(c, kerr.TransactionalIDNotFound)
		return
	}
	st := e.status()
	out := kmsg.DescribeTransactionsResponseTransactionState{
		TransactionalID: e.id, State: st.phase.String(), ProducerID: st.producerID, ProducerEpoch: st.epoch,
		TimeoutMillis: st.timeoutMs, StartTimestamp: st.startMs,
	}
	for first, numbers := range byTopic(st.partitions) {
		out.Topics = append(out.Topics,
			kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: first.topic, Partitions: numbers})
	}
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	resp.TransactionStates = append(resp.TransactionStates, out)
	s.reply(c, resp)
}

// KnownState reports whether name is a valid state filter of ListTransactions.
func KnownState(name string) bool { return slices.Contains(phaseNames, name) }

// list answers a ListTransactions, sorted by id. The caller must apply the pattern, which can be slow.
func (s *Transactions) list(c *machine.Call, req *kmsg.ListTransactionsRequest) {
	var phases [blocked + 1]bool
	for p, name := range phaseNames {
		phases[p] = phase(p) != dead && (len(req.StateFilters) == 0 || slices.Contains(req.StateFilters, name))
	}
	producers := slices.Sorted(slices.Values(req.ProducerIDFilters))
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	for _, e := range s.entries {
		st := e.status()
		_, listed := slices.BinarySearch(producers, st.producerID)
		old := req.DurationFilterMillis < 0 || s.now.UnixMilli()-st.startMs > req.DurationFilterMillis
		if phases[st.phase] && (listed || len(producers) == 0) && old {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: e.id, ProducerID: st.producerID, TransactionState: st.phase.String(),
			})
		}
	}
	slices.SortFunc(resp.TransactionStates, func(a, b kmsg.ListTransactionsResponseTransactionState) int {
		return cmp.Compare(a.TransactionalID, b.TransactionalID)
	})
	s.reply(c, resp)
}
