package controller

import (
	"cmp"
	"slices"
)

// logEnd is the end offset of a range of records, with the leader epoch of its last record.
type logEnd struct {
	leaderEpoch int32
	offset      int64
}

func (e logEnd) compare(o logEnd) int {
	return cmp.Or(cmp.Compare(e.leaderEpoch, o.leaderEpoch), cmp.Compare(e.offset, o.offset))
}

// rank returns the end with which a log takes part in the election. It leaves out records at offsets where another
// replica has committed other records.
//
// A leader commits the records of earlier leader epochs without a record of its own. So the highest epoch alone does
// not identify the complete log (figure 8 of the Raft paper). For example:
//
//  1. Broker 1 appends offsets 10 to 19 in epoch 0. No follower gets them.
//  2. Broker 2 leads epoch 1, appends offset 10, and dies.
//  3. Broker 1 leads epoch 2. Broker 3 copies its records, and the producer's retries are acknowledged.
//
// The log of broker 2 then ranks as if it ended at offset 10 in epoch 0.
func (b *ballot) rank(h *replicaLog) logEnd {
	whole := logEnd{h.lastLeaderEpoch, h.end}
	if h.lastLeaderEpoch <= b.committed.leaderEpoch || h.start == h.end {
		return whole
	}
	shared := logEnd{-1, h.start}
	for _, e := range slices.Backward(h.earlierEpochs) {
		if e.GetLeaderEpoch() <= b.committed.leaderEpoch {
			shared = logEnd{e.GetLeaderEpoch(), e.GetEndOffset()}
		}
	}
	unknown := shared.leaderEpoch < 0 && len(h.earlierEpochs) == maxReportEpochs
	if unknown || shared.offset >= b.committed.offset {
		return whole
	}
	return shared
}

// compare orders the logs of a ballot by rank.
func (b *ballot) compare(x, y *reportedReplica) int { return b.rank(&x.held).compare(b.rank(&y.held)) }
