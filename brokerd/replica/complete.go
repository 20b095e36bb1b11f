package replica

// A replica that has lost power normally cannot prove that it has all committed records. A durable one can, with the
// complete mark of its log (docs/internals/design/elections.md#complete-logs). The controller may then elect it without
// the replicas that never return.
//
// The topic's config is no proof, because it may have changed a moment before the power failed. The mark follows these
// rules (I35):
//
//   - It is created after a flush, while the partition is durable, the broker is unfenced and the replica is in the ISR.
//   - While it exists, the partition stays durable, whatever its config says.
//   - It is removed when the log may have lost a durable record.

// completeState is the part of flushState that decides about the complete mark.
type completeState struct {
	// complete is true while the log has the mark, or a running flush may create it.
	complete bool
	// inSync is true if the partition has a leader, and this replica, which is on broker self, is in the ISR.
	inSync bool
	self   int32
	// refused is true if the mark could not be created. The next change of the partition tries again.
	refused bool
}

// wantsCompleteMark reports whether the log should have the mark. mu must be held.
func (p *Partition) wantsCompleteMark() bool {
	s := &p.flushing
	switch {
	case !p.settings.Durable:
		return false
	case p.log.Complete():
		return true
	case !s.inSync || s.onlyReplica || s.refused:
		return false
	}
	_, unfenced := p.view().member(s.self)
	return unfenced
}

// completeMarkDue reports whether the next flush must create or remove the mark. mu must be held.
func (p *Partition) completeMarkDue() bool { return p.wantsCompleteMark() != p.log.Complete() }
