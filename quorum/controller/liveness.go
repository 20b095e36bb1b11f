package controller

import (
	"maps"
	"math"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxMetadataLag is how many records a broker may be behind and still count as caught up: those of one batch, which it may
// well apply before its next heartbeat.
const maxMetadataLag = 10_000

// unknownOffset stands for a metadata offset that was not reported yet.
const unknownOffset int64 = -1

// Liveness is what the active controller knows about brokers without writing it down. It has no lock: its owner guards
// it, and a decision gets either the owner's protection or a [Liveness.Clone].
type Liveness struct {
	sessionTimeout time.Duration
	// since is when this controller began to listen. A broker that was never heard counts as heard then.
	since   time.Time
	brokers map[int32]contact
	// fencings are the metadata offsets at which brokers were fenced last, as far as this controller knows.
	fencings map[int32]int64
	// takeovers and refused record conflicts over broker ids; see registration_conflicts.go.
	takeovers map[int32]takeover
	refused   map[int32]refusedRegistration
}

// contact is the last news of one incarnation of a broker.
type contact struct {
	brokerEpoch int64
	last        time.Time
	// granted tells that last is no news of the broker: a new controller counts it as heard.
	granted bool
	// closed tells that the broker's last session ended without a goodbye, and that the broker was not heard since.
	closed bool
	// metadataOffset is the highest that the incarnation reported. An incarnation never unlearns.
	metadataOffset int64
	// shutdownOffset is the metadata offset that every active broker must have applied before the broker may stop;
	// unknownOffset while no controlled shutdown was seen by this controller.
	shutdownOffset int64
}

// NewLiveness makes an empty state. A broker that is silent for longer than sessionTimeout has expired.
func NewLiveness(sessionTimeout time.Duration) *Liveness {
	return &Liveness{
		sessionTimeout: sessionTimeout, brokers: map[int32]contact{}, fencings: map[int32]int64{},
		takeovers: map[int32]takeover{}, refused: map[int32]refusedRegistration{},
	}
}

// SessionTimeout is the silence that a broker is granted.
func (l *Liveness) SessionTimeout() time.Duration { return l.sessionTimeout }

// Clone returns a copy that can be read while the original is written.
func (l *Liveness) Clone() *Liveness {
	c := *l
	c.brokers, c.fencings = maps.Clone(l.brokers), maps.Clone(l.fencings)
	c.takeovers, c.refused = maps.Clone(l.takeovers), maps.Clone(l.refused)
	return &c
}

// Touch notes that broker id was heard at now, in brokerEpoch, having applied metadataOffset (-1 for none). The time is
// that of the arrival, not of any later processing; it should carry Go's monotonic reading, as time.Now does.
// News of an older broker epoch than the one already heard is ignored: it comes from a process that was replaced.
func (l *Liveness) Touch(id int32, brokerEpoch, metadataOffset int64, now time.Time) {
	c, ok := l.brokers[id]
	switch {
	case ok && brokerEpoch < c.brokerEpoch:
		return
	case !ok || brokerEpoch > c.brokerEpoch:
		c = contact{brokerEpoch: brokerEpoch, metadataOffset: unknownOffset, shutdownOffset: unknownOffset}
	}
	c.last, c.granted, c.closed = now, false, false
	c.metadataOffset = max(c.metadataOffset, metadataOffset)
	l.brokers[id] = c
}

// NoteFencings notes which brokers a batch fences, and at which metadata offset. before is the image that the batch is folded into.
func (l *Liveness) NoteFencings(before *fsm.Image, b *metadatav1.Batch) {
	for i, r := range b.GetRecords() {
		if change := r.GetBrokerRegistrationChange(); change != nil && change.GetFenced() {
			l.fencings[change.GetBrokerId()] = before.NextOffset() + int64(i)
		}
	}
}

// lastFencing is the metadata offset at which a broker was fenced last, -1 if this controller knows of none.
func (l *Liveness) lastFencing(id int32) int64 {
	if at, ok := l.fencings[id]; ok {
		return at
	}
	return unknownOffset
}

// Closed notes that a broker's last session ended at the given time, without a goodbye.
func (l *Liveness) Closed(id int32, brokerEpoch int64, at time.Time) {
	if c, ok := l.brokers[id]; ok && c.brokerEpoch == brokerEpoch && !c.last.After(at) {
		c.closed = true
		l.brokers[id] = c
	}
}

// silence is what the absence of heartbeats says of a broker whose session lasts.
type silence int

const (
	// silenceNone: the broker was heard lately.
	silenceNone silence = iota
	// silenceUnclear: this controller is new, and the broker may not have found it yet.
	silenceUnclear
	// silenceLong: the broker has probably died. Its session ended without a goodbye, or several heartbeats are missing.
	silenceLong
)

// silence tells whether an unfenced broker has probably died, before its session is over.
func (l *Liveness) silence(b *fsm.Broker, now time.Time) silence {
	c, ok := l.brokers[b.ID]
	switch {
	case !ok || c.brokerEpoch != b.Epoch:
		c = contact{last: l.since, granted: true}
		fallthrough
	case c.granted:
		if now.Sub(c.last) < failoverGrace {
			return silenceUnclear
		}
		return silenceLong
	case c.closed || now.Sub(c.last) > l.sessionTimeout/2:
		return silenceLong
	}
	return silenceNone
}

// Forget drops what is known about broker id.
func (l *Liveness) Forget(id int32) {
	delete(l.brokers, id)
	delete(l.takeovers, id)
}

// Reset begins anew, as a controller does that has just opened its claim: every unfenced broker counts as heard now and
// has a full session before it, and no reported offset is known.
func (l *Liveness) Reset(img *fsm.Image, now time.Time) {
	l.since = now
	clear(l.brokers)
	clear(l.fencings)
	clear(l.takeovers)
	clear(l.refused)
	for b := range img.Brokers() {
		if b.Fenced { // an earlier controller has fenced it, at the latest now
			l.fencings[b.ID] = img.AppliedOffset()
		} else {
			l.brokers[b.ID] = contact{
				brokerEpoch: b.Epoch, last: now, granted: true, metadataOffset: unknownOffset, shutdownOffset: unknownOffset,
			}
		}
	}
}

// Grant gives every broker that is known a full session from now on, as after a stall of the controller itself.
func (l *Liveness) Grant(now time.Time) {
	l.since = now
	for id, c := range l.brokers {
		if now.After(c.last) {
			c.last = now
			l.brokers[id] = c
		}
	}
}

// LastContact tells when broker id was last heard.
func (l *Liveness) LastContact(id int32) (time.Time, bool) {
	c, ok := l.brokers[id]
	return c.last, ok
}

// clears tells whether the broker was heard, in its epoch or a later one, so that the suspicion is wrong.
func (l *Liveness) clears(s *Suspicion) bool {
	c, ok := l.brokers[s.BrokerID]
	switch {
	case !ok || c.brokerEpoch < s.BrokerEpoch:
		return false
	case c.brokerEpoch > s.BrokerEpoch:
		return true
	case s.AfterClaim:
		return !c.granted
	}
	return c.last.After(s.Since)
}

// Alive tells whether broker id was heard in exactly brokerEpoch within the session timeout.
func (l *Liveness) Alive(id int32, brokerEpoch int64, now time.Time) bool {
	c, ok := l.brokers[id]
	return ok && c.brokerEpoch == brokerEpoch && now.Sub(c.last) <= l.sessionTimeout
}

// Overdue tells by how much broker b has missed its session; it is negative while the session lasts.
func (l *Liveness) Overdue(b *fsm.Broker, now time.Time) time.Duration {
	last := l.since
	if c, ok := l.brokers[b.ID]; ok && c.brokerEpoch == b.Epoch {
		last = c.last
	}
	return now.Sub(last) - l.sessionTimeout
}

// CaughtUp tells whether broker b, in its present epoch, was heard in the last half of a session and had by then applied
// its registration and nearly all of the metadata, of which applied is the last offset. What a new controller grants is no
// news of the broker.
func (l *Liveness) CaughtUp(b *fsm.Broker, applied int64, now time.Time) bool {
	c, ok := l.brokers[b.ID]
	return ok && c.brokerEpoch == b.Epoch && !c.granted && now.Sub(c.last) <= l.sessionTimeout/2 &&
		c.metadataOffset >= b.Epoch && applied-c.metadataOffset <= maxMetadataLag
}

// Expired lists the unfenced brokers whose sessions are over, by id. A clock that goes back expires nobody.
func (l *Liveness) Expired(img *fsm.Image, now time.Time) []int32 {
	var ids []int32
	for b := range img.Brokers() {
		if !b.Fenced && l.Overdue(b, now) > 0 {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// LowestActiveOffset is the smallest metadata offset that an active broker last reported, -1 while one of them has
// not reported to this controller, and the greatest integer when no broker is active.
func (l *Liveness) LowestActiveOffset(img *fsm.Image) int64 {
	lowest := int64(math.MaxInt64)
	for b := range img.Brokers() {
		if !b.Active() {
			continue
		}
		offset := unknownOffset
		if c, ok := l.brokers[b.ID]; ok && c.brokerEpoch == b.Epoch {
			offset = c.metadataOffset
		}
		lowest = min(lowest, offset)
	}
	return lowest
}

// ControlledShutdownOffset is the metadata offset that every active broker must have applied before broker id may stop.
func (l *Liveness) ControlledShutdownOffset(id int32) (int64, bool) {
	c, ok := l.brokers[id]
	return c.shutdownOffset, ok && c.shutdownOffset != unknownOffset
}

// SetControlledShutdownOffset sets that offset, the first time only: a later change of metadata must not keep a broker
// from stopping for ever. It lasts until the broker is fenced or comes back in another incarnation.
func (l *Liveness) SetControlledShutdownOffset(id int32, offset int64) {
	if c, ok := l.brokers[id]; ok && c.shutdownOffset == unknownOffset {
		c.shutdownOffset = offset
		l.brokers[id] = c
	}
}

// ClearControlledShutdownOffset forgets that offset, because the broker was fenced.
func (l *Liveness) ClearControlledShutdownOffset(id int32) {
	if c, ok := l.brokers[id]; ok {
		c.shutdownOffset = unknownOffset
		l.brokers[id] = c
	}
}
