package replica

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
)

// Mirror is a led partition as package mirror writes to it. Every method checks the leadership, and that the topic is
// not promoted, under the partition's mutex. So a late response of the source is dropped (I37).
type Mirror struct {
	p         *Partition
	mayDelete func() bool
	counters  *counters
}

// Mirror returns the local replica of a mirrored partition.
func (m *Manager) Mirror(id fsm.PartitionID) (Mirror, error) {
	p, err := m.contacts.requested(id)
	return Mirror{p: p, mayDelete: m.images.mayDelete, counters: m.counters}, err
}

// MirrorState describes the leader of a mirrored partition.
type MirrorState struct {
	LeaderEpoch int32
	// Start, High and End are the log start offset, the high watermark and the log end offset.
	Start, High, End int64
	SizeBytes        int64
	Compacted        bool
	// Blocked is the error that Append would return now, such as ErrNoSpace or ErrNotEnoughReplicas.
	Blocked error
}

// State returns the current state.
func (m Mirror) State() (MirrorState, error) {
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := m.checkWriter(noEpoch); err != nil {
		return MirrorState{}, err
	}
	return MirrorState{
		LeaderEpoch: p.leaderEpoch, Start: p.log.StartOffset(), High: p.leader.high, End: p.log.EndOffset(),
		SizeBytes: p.log.SizeBytes(), Compacted: p.settings.Compact, Blocked: m.checkAppend(),
	}, nil
}

// checkWriter returns nil if the mirror is the partition's writer in a leader epoch. mu must be held.
func (m Mirror) checkWriter(leaderEpoch int32) error {
	if err := m.p.checkLeader(leaderEpoch); err != nil || m.p.settings.Mirrored {
		return err
	}
	return fmt.Errorf("%s: %w", m.p.name(), ErrNotMirrored)
}

// checkAppend is that of a producer with acks=all, but it stops earlier on a disk that fills up. At its reserve, a
// disk would take no records for any topic. mu must be held.
func (m Mirror) checkAppend() error {
	p, v := m.p, m.p.view()
	if err := p.checkAppend(AppendOptions{Acks: AcksAll, LeaderEpoch: noEpoch}, v); err != nil {
		return err
	}
	for _, id := range p.leader.isr.maximal() {
		f := p.leader.followers[id]
		if f == nil && p.dir.short() || f != nil && f.condition == conditionShort && v.now.Sub(f.fetched) <= v.lag {
			return fmt.Errorf("%w, or soon will be: broker %d has less than twice its reserve", ErrNoSpace, id)
		}
	}
	return nil
}

// Append is [partlog.Log.AppendMirrored]. The log must still have the leader epoch and the end of known, because the
// caller has compared only that with the source. Append waits neither for the disk nor for followers.
func (m Mirror) Append(known MirrorState, batches []byte, end int64) error {
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := m.checkWriter(known.LeaderEpoch); err != nil {
		return err
	}
	if p.log.EndOffset() != known.End {
		return fmt.Errorf("%s ends at %d, not at %d: %w", p.name(), p.log.EndOffset(), known.End, ErrNotMirrored)
	}
	if err := m.checkAppend(); err != nil {
		return err
	}
	began := p.dir.pending().Begin()
	info, err := p.log.AppendMirrored(batches, end, p.leaderEpoch)
	p.dir.pending().End(began)
	if err != nil && p.log.EndOffset() > known.End {
		p.logEndAdvanced() // the batches before the error are in the log
	}
	_, err = p.written(info, len(batches), -1, err)
	m.counters.appended(len(batches), err)
	return err
}

// Read returns the batches from offset on, up to the log end and with placeholders. It returns at least one.
func (m Mirror) Read(known MirrorState, offset int64, maxBytes int) ([]byte, error) {
	info, err := m.p.log.Read(offset, maxBytes, known.End, true)
	return info.Records, m.p.endRead(err, offset, known.LeaderEpoch)
}

// AdvanceStart moves the log start offset towards the source's, as far as the high watermark allows. Unlike
// DeleteRecords it also does so in a compacted topic. It does nothing while the metadata forbids deletions (I22).
func (m Mirror) AdvanceStart(known MirrorState, offset int64) error {
	if !m.mayDelete() {
		return nil
	}
	_, err := m.p.advanceStart("the mirror's source has deleted them", func() (startMoved, error) {
		m.p.mu.Lock()
		defer m.p.mu.Unlock()
		if err := m.checkWriter(known.LeaderEpoch); err != nil {
			return startMoved{}, err
		}
		return startMoved{to: min(offset, m.p.leader.high)}, nil
	})
	return err
}
