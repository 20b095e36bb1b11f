package main

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// The faults that need a run with transactions.
const (
	// ForgetAborts sends no list of aborted transactions, and ReadUndecided reads up to the high watermark.
	ForgetAborts  Plant = "aborts-not-listed"
	ReadUndecided Plant = "stable-offset-ignored"
	// MarkEarly lets the transaction coordinator send markers before its Prepare record is replicated.
	MarkEarly Plant = "marker-before-prepare"
	// SkipVerification appends batches without asking the coordinator.
	SkipVerification Plant = "no-verification"
	// OneConnection gives all connections the same number, so late requests are executed.
	OneConnection Plant = "late-request-executed"
	// RepeatMarkers makes each copy of a marker look new.
	RepeatMarkers Plant = "late-marker-written"
	// BypassGroups appends markers to __consumer_offsets without the group coordinator.
	BypassGroups Plant = "marker-bypasses-groups"
	// RevokeEarly tells the coordinator that a member owns nothing, and NeverRevoke leaves out what it owns.
	RevokeEarly Plant = "revoked-too-early"
	NeverRevoke Plant = "revocation-not-heard"
)

// connection returns the number that the coordinators get for a connection.
func (p Plant) connection(number uint64) uint64 {
	if p == OneConnection {
		return 0
	}
	return number
}

// completeEarly reports a write that ends with a Prepare record as replicated.
func (p Plant) completeEarly(h *hosted, w *write) {
	if p != MarkEarly || h.topic != fsm.TransactionsTopic {
		return
	}
	var last kmsg.TxnMetadataValue
	info, err := h.log.Read(w.appended.BaseOffset, 1, w.appended.LastOffset+1, true)
	if err == nil {
		// txnChecker.add reports that error
		err = eachRecord(info.Records, func(_ recordbatch.Header, r recordbatch.Record) { _ = last.ReadFrom(r.Value) })
	}
	if err == nil && last.State == kmsg.TransactionStatePrepareCommit {
		w.values = nil // hides it from the checks of I13
		w.finish(nil)
	}
}

// readCommitted serves a read_committed consumer.
func (p Plant) readCommitted(h *hosted, f replica.FetchPartition) replica.FetchResult {
	res := h.solo.ReadCommitted(f)
	if p == ForgetAborts {
		res.Aborted = nil
	}
	if p == ReadUndecided && len(res.Records) == 0 {
		res, _ = h.solo.Read(f, replica.ConsumerReplicaID, -1, true)
	}
	return res
}
