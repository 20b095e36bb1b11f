package doctor

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// findHanging checks the partitions for which brokers report old transactions. Only the coordinators have the facts
// for that, so it needs a connection to the brokers, and the rights of `skiff txn hanging`.
func findHanging(ctx context.Context, c *inspect.Cluster, s *brokerSurvey) (hanging []txn.OpenTransaction, err error) {
	var partitions kadm.TopicsSet
	for _, b := range s.brokers {
		for _, t := range b.current().GetOldTransactions() {
			partitions.Add(t.GetTopic(), t.GetPartitionId())
		}
	}
	if len(partitions) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Config().Timeout/3)
	defer cancel()
	brokers := reachedBrokers(c, s)
	defer brokers.Close()
	_, err = brokers.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) (err error) {
		open, unread := txn.OpenIn(ctx, admin, partitions)
		hanging, err = txn.HangingAmong(ctx, admin, open)
		return cmp.Or(err, unread)
	})
	return hanging, err
}

// transactions returns the problems of transactions and their coordinators. Some may be nil.
func (s *brokerSurvey) transactions() (list []*Finding) {
	stuck := HangingProblem(s.hanging)
	for _, b := range s.brokers {
		h := b.current()
		if old := h.GetOldTransactions(); stuck == nil && len(old) > 0 && old[0].GetOverdue() {
			stuck = overdueProblem(old[0]).Of(b.ID)
		}
	}
	if s.hangingError != nil {
		list = append(list, finding.Note(finding.Unchecked, next("`skiff txn hanging` checks that"),
			"cannot check whether old transactions hang: %v", s.hangingError))
	}
	return append([]*Finding{stuck}, list...)
}

// LongTransaction is the age from which an open transaction needs attention.
// It is the default of transaction.timeout.ms.
const LongTransaction = time.Minute

// OpenFinding describes an open transaction. It is a note from [LongTransaction] on.
func OpenFinding(producer int64, age time.Duration, partitions []string) *Finding {
	f := finding.Note(finding.Transaction, next("the producer must commit or abort, or reach its transaction.timeout.ms; `skiff txn list --state Ongoing` shows its transactional id"),
		"a transaction of producer %d has been open for %s, and holds back read_committed consumers of %s",
		producer, human.Duration(age), human.List(slices.Sorted(slices.Values(partitions))))
	if f.Partitions = partitions; age < LongTransaction {
		f.Level, f.Step = finding.LevelOK, advice.Step{}
	}
	return f
}

// longTransactions returns a note for each long transaction that is not known to hang, the oldest first.
func (s *brokerSurvey) longTransactions() (notes []*Finding) {
	partitions, ages := map[int64][]string{}, map[int64]time.Duration{}
	for _, b := range s.brokers {
		for _, t := range b.current().GetOldTransactions() {
			id := t.GetProducerId()
			partitions[id], ages[id] = append(partitions[id],
				inspect.PartitionID{Topic: t.GetTopic(), Partition: t.GetPartitionId()}.String()), max(ages[id],
				inspect.Milliseconds(t.GetAgeMs()))
		}
	}
	for _, id := range slices.SortedFunc(maps.Keys(ages), func(a, b int64) int { return cmp.Compare(ages[b], ages[a]) }) {
		if ages[id] >= LongTransaction &&
			!slices.ContainsFunc(s.hanging, func(t txn.OpenTransaction) bool { return t.ProducerID == id }) {
			notes = append(notes, OpenFinding(id, ages[id], partitions[id]))
		}
	}
	return notes
}

// HangingProblem describes the first of the transactions that hang, or returns nil.
func HangingProblem(hanging []txn.OpenTransaction) *Finding {
	if len(hanging) == 0 {
		return nil
	}
	t := hanging[0]
	more := ""
	if len(hanging) > 1 {
		more = fmt.Sprintf(" (and %d more)", len(hanging)-1)
	}
	args := fmt.Sprintf("%s --start-offset %d", t.PartitionName(), t.StartOffset)
	producer := fmt.Sprint("producer ", t.ProducerID)
	if t.Owner != nil {
		producer += fmt.Sprintf(" (transactional id %q)", t.Owner.TransactionalID)
	}
	p := finding.New(finding.Transaction,
		next("%s; `skiff txn hanging` has the details", fmt.Sprintf("stop the producer; if read_committed consumers get the transaction's records from another partition, run `skiff txn commit %[1]s`, "+
			"otherwise `skiff txn abort %[1]s`", args)),
		"a transaction of %s hangs in %s%s: no coordinator has it, so read_committed consumers and compaction stop at offset %d",
		producer, t.PartitionName(), more, t.StartOffset)
	for _, t := range hanging {
		p.Partitions = append(p.Partitions, t.PartitionName())
	}
	return p
}

// overdueProblem describes a transaction that is not known to hang, but should have ended.
func overdueProblem(t *quorumv1.OldTransaction) *Finding {
	return finding.New(finding.Transaction,
		next("run `skiff txn hanging %s`; if it finds nothing, the coordinator cannot write the marker, and its log has the reason", t.GetTopic()),
		"a transaction of producer %d has been open in %s-%d for %s, longer than transaction.max.timeout.ms; read_committed consumers stop at offset %d",
		t.GetProducerId(), t.GetTopic(), t.GetPartitionId(),
		human.Duration(inspect.Milliseconds(t.GetAgeMs())), t.GetFirstOffset())
}
