package inspect

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/human"
	"github.com/skiffmq/skiff/cmd/inspect/finding"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// findHanging checks the partitions for which brokers report old transactions. Only the coordinators have the facts
// for that, so it needs a connection to the brokers, and the rights of `skiff txn hanging`.
func (c *Cluster) findHanging(ctx context.Context, s *brokerSurvey) ([]OpenTransaction, error) {
	var partitions kadm.TopicsSet
	var servers []string
	for _, b := range s.brokers {
		for _, t := range b.current().GetOldTransactions() {
			partitions.Add(t.GetTopic(), t.GetPartitionId())
		}
		for _, p := range b.probes {
			if p.own && p.err == nil && !b.Fenced {
				servers = append(servers, p.Address())
			}
		}
	}
	if len(partitions) == 0 {
		return nil, nil
	}
	if len(servers) == 0 {
		return nil, errors.New("this machine cannot use the listener of any broker")
	}
	cl, err := c.cfg.DialBrokers(servers)
	if err != nil {
		return nil, err
	}
	admin := &Admin{timeout: c.cfg.Timeout}
	admin.use(cl, true)
	defer admin.closePrivate()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout/3)
	defer cancel()
	open, unread := admin.openTransactions(ctx, partitions)
	hanging, err := admin.hanging(ctx, open)
	if err == nil {
		err = unread
	}
	return hanging, err
}

// transactions returns the problems of transactions and their coordinators. Some may be nil.
func (s *brokerSurvey) transactions() (list []*Finding) {
	stuck := hangingProblem(s.hanging)
	for _, b := range s.brokers {
		h := b.current()
		if old := h.GetOldTransactions(); stuck == nil && len(old) > 0 && old[0].GetOverdue() {
			stuck = overdueProblem(old[0]).Of(b.ID)
		}
	}
	if s.hangingError != nil {
		list = append(list, finding.Note(finding.Unchecked, next("`skiff txn hanging` checks that"), "cannot check whether old transactions hang: %v", s.hangingError))
	}
	return append([]*Finding{stuck}, list...)
}

func hangingProblem(hanging []OpenTransaction) *Finding {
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
	return finding.New(finding.Transaction,
		next("%s; `skiff txn hanging` has the details", fmt.Sprintf("stop the producer; if read_committed consumers get the transaction's records from another partition, run `skiff txn commit %[1]s`, "+
			"otherwise `skiff txn abort %[1]s`", args)),
		"a transaction of %s hangs in %s%s: no coordinator has it, so read_committed consumers and compaction stop at offset %d",
		producer, t.PartitionName(), more, t.StartOffset)
}

// overdueProblem describes a transaction that is not known to hang, but should have ended.
func overdueProblem(t *quorumv1.OldTransaction) *Finding {
	return finding.New(finding.Transaction,
		next("run `skiff txn hanging %s`; if it finds nothing, the coordinator cannot write the marker, and its log has the reason", t.GetTopic()),
		"a transaction of producer %d has been open in %s-%d for %s, longer than transaction.max.timeout.ms; read_committed consumers stop at offset %d",
		t.GetProducerId(), t.GetTopic(), t.GetPartitionId(), human.Duration(milliseconds(t.GetAgeMs())), t.GetFirstOffset())
}
