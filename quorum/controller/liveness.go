package controller

import (
	"cmp"
	"math"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// DefaultSessionTimeout is the default of broker.session.timeout.ms.
	DefaultSessionTimeout = 2 * time.Second
	// LongSessionTimeout replaces a shorter session timeout where a mistake costs more than a change of leaders. It is
	// Kafka's default.
	LongSessionTimeout = 9 * time.Second
)

// maxMetadataLag is how many records a broker may lag and still count as caught up. It equals one full batch.
const maxMetadataLag = 10_000

// unknownOffset marks a metadata offset that has not been reported.
const unknownOffset int64 = -1

// Liveness tracks broker sessions, like Kafka's BrokerHeartbeatManager. Heartbeats are not written to the log, because
// that would cost a Raft commit for each. Only their consequences, such as a fencing, are.
//
// It is not safe for concurrent use. Other goroutines must read a [Liveness.Clone].
//
// Different decisions need different evidence:
//
//	last heartbeat            0 ........ 1/2 session ........ 1 session ........
//	gets leaderships back     yes        no                   no                   CaughtUp
//	probably dead             no         yes                  yes                  silence
//	fenced by the timeout     no         no                   yes                  Expired
//
// Fencing a live broker by mistake moves its leaderships, but a clean election loses no committed record. That depends
// on epochs and the ISR, and not on these clocks.
type Liveness struct {
	// Invariant: sessionTimeout <= longTimeout.
	sessionTimeout, longTimeout time.Duration
	// longestReported is the longest timeout in any heartbeat to this controller.
	longestReported time.Duration
	// manySilentAt is the last time at which [Liveness.manySilent] was true.
	manySilentAt time.Time
	// since is when this controller became active. The session of a broker without a heartbeat starts then.
	since   time.Time
	brokers map[int32]contact
	// fencings holds the metadata offset of each broker's last fencing, for [RefuseLate].
	fencings map[int32]int64
	// applied holds the metadata offset in each broker's last heartbeat, also after its session has ended. appliedBefore
	// holds that value from before the broker's last restart. See [Liveness.fencedAfter].
	applied, appliedBefore map[int32]int64
	// crashed holds the brokers that have recently restarted after a crash, with the time of their first unfencing or
	// zero.
	crashed map[int32]time.Time
	// takeovers and refused record conflicts over broker ids; see registration.go.
	takeovers map[int32]takeover
	refused   map[int32]refusedRegistration
}

// contact is the session of one broker incarnation.
type contact struct {
	brokerEpoch int64
	last        time.Time
	// timeout is the session timeout in the last heartbeat, or 0.
	timeout time.Duration
	// granted is true if last was set by a controller failover and not by a heartbeat.
	granted bool
	// closed is true if the connection closed without a goodbye and no heartbeat has arrived since.
	closed bool
	// metadataOffset is the highest applied offset that the broker has reported.
	metadataOffset int64
	// shutdownOffset is the metadata offset that all active brokers must apply before this broker may stop. It is
	// unknownOffset outside a controlled shutdown.
	shutdownOffset int64
	// shutdownBegan is when shutdownOffset was set.
	shutdownBegan time.Time
	// disksChanged is when this controller last recorded a change of the broker's unwritable directories, or zero.
	disksChanged time.Time
	// offered is when the broker last gave up a leadership that it could not serve. It gets none back for offerPause.
	offered    time.Time
	offerPause time.Duration
}

// NewLiveness returns a Liveness without sessions.
func NewLiveness(sessionTimeout, longTimeout time.Duration) *Liveness {
	return &Liveness{
		sessionTimeout: sessionTimeout, longTimeout: max(sessionTimeout, longTimeout),
		brokers: map[int32]contact{}, fencings: map[int32]int64{}, crashed: map[int32]time.Time{},
		applied: map[int32]int64{}, appliedBefore: map[int32]int64{},
		takeovers: map[int32]takeover{}, refused: map[int32]refusedRegistration{},
	}
}

// SessionTimeout returns how long a broker may miss heartbeats before it is fenced.
func (l *Liveness) SessionTimeout() time.Duration { return l.sessionTimeout }

// Touch records a heartbeat. metadataOffset is the broker's applied offset, or -1. Heartbeats with an old broker epoch
// are ignored, because that process has been replaced.
//
// now must be the arrival time, not the processing time. It should have a monotonic reading, as time.Now does, so that
// setting the clock expires no session.
func (l *Liveness) Touch(id int32, brokerEpoch, metadataOffset int64, now time.Time) {
	c, ok := l.brokers[id]
	switch {
	case ok && brokerEpoch < c.brokerEpoch:
		return
	case !ok || brokerEpoch > c.brokerEpoch:
		c = contact{brokerEpoch: brokerEpoch, metadataOffset: unknownOffset, shutdownOffset: unknownOffset}
	case now.Sub(cmp.Or(l.crashed[id], now)) > crashMemory:
		delete(l.crashed, id)
	}
	c.last, c.granted, c.closed = now, false, false
	c.metadataOffset = max(c.metadataOffset, metadataOffset)
	l.brokers[id] = c
	if c.metadataOffset != unknownOffset {
		l.applied[id] = c.metadataOffset
	}
}

// NoteTimeout records the session timeout that a broker uses, or 0 if its heartbeat has none. Call it after Touch.
func (l *Liveness) NoteTimeout(id int32, brokerEpoch int64, timeout time.Duration) {
	if c, ok := l.brokers[id]; ok && c.brokerEpoch == brokerEpoch {
		c.timeout = timeout
		l.brokers[id] = c
		l.longestReported = max(l.longestReported, l.timeoutOf(c))
	}
}

// timeoutOf returns the timeout of one session. It is at least the value that the broker uses, because the broker's
// heartbeat interval and its lease follow that value.
//
// A broker that has not reached this controller has the value of the previous one. The other brokers report it.
func (l *Liveness) timeoutOf(c contact) time.Duration {
	if c.granted {
		return max(l.sessionTimeout, l.longestReported)
	}
	return max(l.sessionTimeout, cmp.Or(c.timeout, l.longTimeout))
}

// contactOf returns the session of a registered broker. Without a heartbeat, it starts when this controller did.
func (l *Liveness) contactOf(b *fsm.Broker) contact {
	if c, ok := l.brokers[b.ID]; ok && c.brokerEpoch == b.Epoch {
		return c
	}
	return contact{last: l.since, granted: true}
}

// NoteFencings records the metadata offsets at which a batch fences brokers. before is the image before the batch.
func (l *Liveness) NoteFencings(before *fsm.Image, b *metadatav1.Batch) {
	for i, r := range b.GetRecords() {
		if change := r.GetBrokerRegistrationChange(); change != nil && change.GetFenced() {
			l.fencings[change.GetBrokerId()] = before.NextOffset() + int64(i)
		}
	}
}

// lastFencing returns the metadata offset of a broker's last known fencing, or -1.
func (l *Liveness) lastFencing(id int32) int64 {
	if at, ok := l.fencings[id]; ok {
		return at
	}
	return unknownOffset
}

// fencedAfter reports whether a broker was fenced after the last heartbeats that the restarted brokers sent before
// their restarts. It returns false if this controller has not seen those heartbeats.
func (l *Liveness) fencedAfter(id int32, restarted []int32) bool {
	for _, other := range restarted {
		if offset, ok := l.appliedBefore[other]; !ok || offset >= l.lastFencing(id) {
			return false
		}
	}
	return len(restarted) > 0
}

// Closed records that a broker's last connection closed without a goodbye.
//
// The event is ignored if a later heartbeat has arrived. The broker has then reconnected already.
func (l *Liveness) Closed(id int32, brokerEpoch int64, at time.Time) {
	if c, ok := l.brokers[id]; ok && c.brokerEpoch == brokerEpoch && !c.last.After(at) {
		c.closed = true
		l.brokers[id] = c
	}
}

// silence classifies a broker that has missed heartbeats but still has a session.
type silence int

const (
	// silenceNone: a heartbeat arrived recently.
	silenceNone silence = iota
	// silenceUnclear: this controller is new, and the broker may not have found it yet.
	silenceUnclear
	// silenceLong: the broker has probably died. Its connection closed, or half of its session has passed.
	silenceLong
)

// silence estimates whether a broker has died, without waiting for its session to expire.
func (l *Liveness) silence(b *fsm.Broker, now time.Time) silence {
	switch c := l.contactOf(b); {
	case c.granted:
		if now.Sub(c.last) < failoverGrace {
			return silenceUnclear
		}
		return silenceLong
	case c.closed || now.Sub(c.last) > l.timeoutOf(c)/2:
		return silenceLong
	}
	return silenceNone
}

// manySilent reports whether more than max(1, a third) of the brokers are silent, or all. The fault may then be near
// the controller, while the brokers still serve their clients. Fenced brokers count as silent: during a rolling
// restart, one more fencing would take partitions below min.insync.replicas.
func (l *Liveness) manySilent(img *fsm.Image, now time.Time) bool {
	brokers, silent := 0, 0
	for b := range img.Brokers() {
		brokers++
		if b.Fenced || l.silence(b, now) == silenceLong {
			silent++
		}
	}
	return silent > max(1, brokers/3) || silent == brokers
}

// Forget ends a broker's session, so that another process can use its id immediately.
func (l *Liveness) Forget(id int32) {
	delete(l.brokers, id)
	delete(l.takeovers, id)
}

// Reset is called when this node becomes the active controller. It has not seen the earlier heartbeats, so every
// unfenced broker gets a full session. Otherwise each failover would fence the whole cluster.
//
// The cost is that a broker which died just before the failover also gets a new session. [Watch] shortens that wait if
// the broker's port refuses connections.
func (l *Liveness) Reset(img *fsm.Image, now time.Time) {
	l.since, l.longestReported = now, 0
	clear(l.brokers)
	clear(l.fencings)
	clear(l.crashed)
	clear(l.applied)
	clear(l.appliedBefore)
	clear(l.takeovers)
	clear(l.refused)
	for b := range img.Brokers() {
		if b.Fenced { // the exact offset is unknown, so use an upper bound
			l.fencings[b.ID] = img.AppliedOffset()
		} else {
			l.brokers[b.ID] = contact{
				brokerEpoch: b.Epoch, last: now, granted: true, metadataOffset: unknownOffset, shutdownOffset: unknownOffset,
			}
		}
	}
}

// Grant restarts every session. It is called after the controller itself has stalled, when heartbeats may still be
// waiting in its sockets.
func (l *Liveness) Grant(now time.Time) {
	l.since = now
	for id, c := range l.brokers {
		if now.After(c.last) {
			c.last = now
			l.brokers[id] = c
		}
	}
}

// clears reports whether the broker has sent a heartbeat or registered again since it became a suspect.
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

// Alive reports whether the process with exactly this broker epoch may still run. Callers give away its id or stop
// waiting for its logs, so the long timeout applies unless its connection has closed.
func (l *Liveness) Alive(id int32, brokerEpoch int64, now time.Time) bool {
	c, ok := l.brokers[id]
	silent := now.Sub(c.last)
	return ok && c.brokerEpoch == brokerEpoch && (silent <= l.timeoutOf(c) || !c.closed && silent <= l.longTimeout)
}

// isRunning reports whether a broker is unfenced, or sends heartbeats while it starts or an operator has fenced it.
func (l *Liveness) isRunning(b *fsm.Broker, now time.Time) bool {
	c := l.brokers[b.ID]
	beating := l.Alive(b.ID, b.Epoch, now) && !c.granted && !c.closed && c.metadataOffset != unknownOffset
	return !b.Fenced || beating && (b.HeldFenced() || l.lastFencing(b.ID) < b.Epoch)
}

// Overdue returns how long ago a broker's session expired. It is negative for a valid session.
func (l *Liveness) Overdue(b *fsm.Broker, now time.Time) time.Duration {
	c := l.contactOf(b)
	return now.Sub(c.last) - l.timeoutOf(c) - l.extension(c)
}

// extension returns the time that is added to a session because many brokers were silent. It ends at the long timeout,
// so a broker that comes and goes cannot keep a dead one unfenced.
//
// It is twice the broker's silence until then. Brokers return one by one after a network fault, because TCP doubles its
// delay with each retransmission. If the first returns after 3 s, the last may need 6 s.
func (l *Liveness) extension(c contact) time.Duration {
	if !l.manySilentAt.After(c.last) {
		return 0
	}
	return max(0, min(2*l.manySilentAt.Sub(c.last), l.longTimeout-l.timeoutOf(c)))
}

// CaughtUp reports whether a broker's metadata is current. The broker must have sent a heartbeat within half a session
// timeout, and be at most maxMetadataLag behind the given offset. A session granted by a failover does not count.
func (l *Liveness) CaughtUp(b *fsm.Broker, applied int64, now time.Time) bool {
	c, ok := l.brokers[b.ID]
	return ok && c.brokerEpoch == b.Epoch && !c.granted && now.Sub(c.last) <= l.timeoutOf(c)/2 &&
		c.metadataOffset >= b.Epoch && applied-c.metadataOffset <= maxMetadataLag
}

// Expired returns the ids of the unfenced brokers with expired sessions, in ascending order.
func (l *Liveness) Expired(img *fsm.Image, now time.Time) []int32 {
	var ids []int32
	for b := range img.Brokers() {
		if !b.Fenced && l.Overdue(b, now) > 0 {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

// LowestActiveOffset returns the lowest applied metadata offset among the active brokers. It is -1 if one has not
// reported to this controller, and math.MaxInt64 if no broker is active.
func (l *Liveness) LowestActiveOffset(img *fsm.Image) int64 {
	lowest := int64(math.MaxInt64)
	for b := range img.Brokers() {
		if !b.Active() || b.DiskHung { // a hung disk blocks the metadata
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

// ControlledShutdownOffset returns the metadata offset that all active brokers must apply before the broker may stop.
func (l *Liveness) ControlledShutdownOffset(id int32) (int64, bool) {
	c, ok := l.brokers[id]
	return c.shutdownOffset, ok && c.shutdownOffset != unknownOffset
}

// SetControlledShutdownOffset sets the offset that a controlled shutdown waits for. Only the first call counts, because
// a moving target could delay the shutdown forever.
func (l *Liveness) SetControlledShutdownOffset(id int32, offset int64, now time.Time) {
	if c, ok := l.brokers[id]; ok && c.shutdownOffset == unknownOffset {
		c.shutdownOffset, c.shutdownBegan = offset, now
		l.brokers[id] = c
	}
}

// ClearControlledShutdownOffset resets the controlled shutdown offset of a broker that has been fenced.
func (l *Liveness) ClearControlledShutdownOffset(id int32) {
	if c, ok := l.brokers[id]; ok {
		c.shutdownOffset = unknownOffset
		l.brokers[id] = c
	}
}
