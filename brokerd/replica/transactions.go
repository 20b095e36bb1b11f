package replica

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
)

// BeginVerification prepares the append of a transactional batch to a partition that this broker leads (KIP-890). If
// the result is Needed, the caller asks the transaction coordinator, and passes the Confirmed result to Append.
//
// Append returns partlog.ErrUnverified if the transaction has ended or the leader has changed in between, even if no
// verification was needed. The caller then begins again.
func (m *Manager) BeginVerification(id fsm.PartitionID, w partlog.TxnWrite) (partlog.Verification, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return partlog.Verification{}, err
	}
	return p.beginVerification(w)
}

func (p *Partition) beginVerification(w partlog.TxnWrite) (partlog.Verification, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkLeader(noEpoch); err != nil {
		return partlog.Verification{}, err
	}
	if p.settings.Mirrored {
		return partlog.Verification{}, fmt.Errorf("append to %s: %w", p.name(), ErrMirrored)
	}
	v, err := p.log.BeginVerification(w)
	if err != nil {
		return v, fmt.Errorf("append to %s: %w", p.name(), err)
	}
	return v, nil
}

// AppendMarker ends a transaction in a partition that this broker leads; see partlog.Log.AppendMarker. A marker needs
// min.insync.replicas. It may use the reserved disk space and ignores max.message.bytes, because readers wait for it.
//
// The marker counts only when AwaitReplicated has succeeded. That also holds for a Duplicate.
func (m *Manager) AppendMarker(id fsm.PartitionID, marker recordbatch.Marker, o MarkerOptions) (Appended, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return Appended{}, err
	}
	a, err := p.appendMarker(marker, o)
	m.counters.appended(recordbatch.MarkerBytes, err)
	return a, err
}

func (p *Partition) appendMarker(marker recordbatch.Marker, o MarkerOptions) (Appended, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if o.LeaderEpoch == noEpoch && !o.Operator {
		return Appended{}, fmt.Errorf("%s: a coordinator's marker names no leader epoch, current %d: %w",
			p.name(), p.leaderEpoch, ErrFencedLeaderEpoch)
	}
	if err := p.checkAppend(AppendOptions{Acks: AcksAll, LeaderEpoch: o.LeaderEpoch, Urgent: true}, p.view()); err != nil {
		return Appended{}, err
	}
	if p.settings.Mirrored && !o.Operator && !p.log.InTransaction(marker.ProducerID) {
		// The marker would take the offset of the source's next record, and after an error the coordinator would retry
		// for ever. A transaction is open only if a restore has undone the promotion. Its marker may be in the log
		// already, so the coordinator still waits for the transactional records to be replicated.
		last := min(p.log.TransactionalEnd(), p.log.EndOffset()) - 1
		return Appended{ID: p.id, LeaderEpoch: p.leaderEpoch, BaseOffset: last, LastOffset: last, Duplicate: true}, nil
	}
	p.log.ForgetReplicated(p.leader.high)
	began := p.dir.pending().Begin()
	info, err := p.log.AppendMarker(marker, p.leaderEpoch, o.MarkerSource)
	p.dir.pending().End(began)
	return p.written(info, recordbatch.MarkerBytes, -1, err)
}

// reportLostMarker reports that the appended batch has joined a transaction of an older producer epoch. That happens
// only if the partition or __transaction_state has lost records.
func (p *Partition) reportLostMarker(batch []byte, offset int64) {
	if h, err := recordbatch.Parse(batch); err == nil {
		p.logger.Warn("transaction has no marker; the producer's next transaction decides its records", "topic", p.topic,
			"partition", p.id.Partition, "producer_id", h.ProducerID, "producer_epoch", h.ProducerEpoch, "offset", offset)
	}
}

// OpenTransactions describes the open transactions of one partition.
type OpenTransactions struct {
	ID    fsm.PartitionID
	Topic string
	Count int
	// Oldest is the transaction with the lowest first offset. It blocks read_committed consumers and compaction.
	Oldest partlog.OpenTxn
}

// OpenTransactions returns the led partitions that have open transactions, sorted by the start of the oldest. It visits
// only the partitions that have had one since the last call.
func (m *Manager) OpenTransactions() []OpenTransactions {
	var list []OpenTransactions
	for p := range m.transacting.Range {
		if open := p.(*Partition).openTransactions(); open.Count > 0 {
			list = append(list, open)
		}
	}
	slices.SortFunc(list, func(a, b OpenTransactions) int { return a.Oldest.Started.Compare(b.Oldest.Started) })
	return list
}

// openTransactions describes a leader's open transactions. Without any, it removes p from Manager.transacting.
func (p *Partition) openTransactions() OpenTransactions {
	p.mu.Lock()
	defer p.mu.Unlock()
	open := OpenTransactions{ID: p.id, Topic: p.topic}
	if p.leader != nil {
		open.Count, open.Oldest = p.log.OpenTransactions()
	}
	if open.Count == 0 {
		p.unlistTransacting()
	}
	return open
}

// listTransacting adds p to Manager.transacting. mu must be held.
func (p *Partition) listTransacting() {
	if !p.listed && p.transacting != nil {
		p.transacting.Store(p, nil)
		p.listed = true
	}
}

// unlistTransacting removes p from Manager.transacting. mu must be held.
func (p *Partition) unlistTransacting() {
	if p.listed {
		p.transacting.Delete(p)
		p.listed = false
	}
}

// lastStableOffset returns the offset at which read_committed consumers and compaction stop (I25). mu must be held.
func (p *Partition) lastStableOffset() int64 { return p.log.LastStableOffset(p.highWatermark()) }

// logStartAdvanced wakes the requests that depend on the log start offset.
// A fetch response carries it to the followers,
// and it can raise the last stable offset. mu must be held.
func (p *Partition) logStartAdvanced() {
	p.recheckPosition()
	p.waiters.wake(logChanged)
	p.waiters.wake(highWatermarkMoved)
}

// Producers returns the idempotent producers in this broker's replica of a partition, which may be a follower.
func (m *Manager) Producers(id fsm.PartitionID) ([]partlog.ActiveProducer, error) {
	p, err := m.contacts.requested(id)
	if err != nil {
		return nil, err
	}
	return p.log.ActiveProducers(), nil
}
