package replica

import "time"

// offerState tracks a period in which no in-sync follower has fetched.
type offerState struct {
	// noticed is the time of the first check that found the followers silent, or zero.
	noticed time.Time
	// pending is true while the ISR proposal is an offer. declined is true once the controller has kept this leader.
	pending, declined bool
}

// checkFollowers is the leader's periodic check. It proposes a smaller ISR, or offers the leadership.
//
// If several followers stop fetching together, the leader is probably the one that is cut off. Shrinking the ISR to
// itself would then stop acks=all until the network is repaired.
// So it first asks the controller to continue without it, once.
//
// The offer needs two checks some time apart.
// After a pause of this process, the first one runs before any fetch is read.
func (l *leader) checkFollowers(v view) (isrProposal, bool) {
	if l.isr.pending() {
		return isrProposal{}, false
	}
	shortest, longest := l.silence(v.now)
	switch {
	case shortest <= v.lag/2:
		l.offer = offerState{}
	case l.offer.declined || !l.mayOffer(v):
	case l.offer.noticed.IsZero():
		l.offer.noticed = v.now
		return isrProposal{}, false
	case longest <= v.lag || v.now.Sub(l.offer.noticed) < v.lag/4:
		return isrProposal{}, false
	default:
		l.isr, l.offer.pending = l.isr.shrink(nil), true
		return l.pendingProposal(), true
	}
	return l.maybeShrink(v)
}

// silence returns the shortest and the longest time since an in-sync follower has fetched or joined the ISR.
func (l *leader) silence(now time.Time) (shortest, longest time.Duration) {
	var latest time.Time
	for _, id := range l.isr.committed {
		if p, ok := l.followers[id]; ok {
			heard := later(p.fetched, p.caughtUp)
			latest, longest = later(latest, heard), max(longest, now.Sub(heard))
		}
	}
	return min(now.Sub(latest), longest), longest
}

// mayOffer reports whether the in-sync followers could continue alone, without losing an acknowledged record. A single
// silent follower is no evidence against the leader.
func (l *leader) mayOffer(v view) bool {
	return len(l.isr.committed)-1 >= max(2, l.effectiveMinISR(v)) && l.ackedAlone <= l.high
}
