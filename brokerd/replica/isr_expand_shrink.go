package replica

import "github.com/skiffmq/skiff/fsm"

// maybeExpand proposes to add an eligible follower that has caught up to the high watermark. The follower must also
// have reached the start of this leader epoch: a new leader's high watermark can be below records that the previous
// leader already acknowledged (KAFKA-7128).
//
// For example, the old leader acknowledged everything below 100, and the new one starts with high watermark 90. A
// follower at 95 has passed the high watermark, but electing it would lose five records.
//
// Unlike in Kafka, a follower that lacks records with acks=1 or acks=0 must also have been caught up a moment ago.
// Below min.insync.replicas the high watermark stops, but such writes go on. A follower that returns after an hour
// would join at once, and a preferred election would then discard that hour.
func (l *leader) maybeExpand(id int32, v view) (isrProposal, bool) {
	p, ok := l.followers[id]
	if !ok || l.isr.pending() || l.isr.has(id) {
		return isrProposal{}, false
	}
	if p.end < l.high || p.end < l.epochStart || !l.eligible(id, v) {
		return isrProposal{}, false
	}
	if p.end < l.sentAlone && v.now.Sub(p.caughtUp) > v.lag/LagChecks {
		return isrProposal{}, false
	}
	l.isr = l.isr.expand(id)
	return l.pendingProposal(), true
}

// maybeShrink proposes to remove all ISR members that have lagged for longer than replica.lag.time.max.ms.
//
// The check runs LagChecks times in that period. With the default of 30 s, a stuck follower is proposed for removal
// after 30 to 35 s.
func (l *leader) maybeShrink(v view) (isrProposal, bool) {
	if l.isr.pending() {
		return isrProposal{}, false
	}
	var out []int32
	for _, id := range l.isr.committed {
		if p, ok := l.followers[id]; ok && !p.withinLag(l.end, v) {
			out = append(out, id)
		}
	}
	if len(out) == 0 {
		return isrProposal{}, false
	}
	l.isr = l.isr.shrink(out)
	return l.pendingProposal(), true
}

// eligible reports whether a follower may join the ISR. It must be active (KIP-841), its directory must be usable, and
// it must fetch with its registered broker epoch. The last rule keeps a broker that restarted with an empty disk from
// joining with its old position.
func (l *leader) eligible(id int32, v view) bool {
	registered, active := v.member(id)
	seen := l.followers[id].brokerEpoch
	return active && (seen == noEpoch || seen == registered) && l.directoryUsable(id, v)
}

// directoryUsable reports whether a replica's directory is online and writable in the metadata. Without this check, the
// high watermark would wait the whole lag time for a follower whose disk has just failed.
//
// An unwritable replica may join if the controller would not remove it, because too few members can write. Its disk may
// have recovered already, and a full disk still holds a copy.
func (l *leader) directoryUsable(id int32, v view) bool {
	if v.directoryState == nil {
		return true
	}
	p := fsm.Partition{Replicas: l.replicas, Directories: l.directories}
	if online, writable := v.directoryState(id, p.DirectoryOf(id)); !online || writable {
		return online
	}
	writers := 0
	for _, member := range l.isr.committed {
		if _, writable := v.directoryState(member, p.DirectoryOf(member)); writable {
			writers++
		}
	}
	return writers < l.effectiveMinISR(v)
}
