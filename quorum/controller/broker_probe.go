package controller

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// massDisconnectWindow is the period in which closed sessions are counted together. If more than disconnectLimit
	// brokers disconnect within it, the cause may be this node's own network. Probing is then skipped, and the session
	// timeout applies. Brokers that have reconnected or restarted are not counted.
	massDisconnectWindow = time.Second
	// probeDelay is the time between a closed session and its probe. It lets the broker reconnect, or a mass disconnect
	// become visible. It adds directly to the failover time after a kill.
	probeDelay = 50 * time.Millisecond
	// failoverGrace is how long brokers have to find a new active controller before the silent ones are probed.
	failoverGrace = time.Second
	// maxProbes bounds the concurrent connection attempts (I20).
	maxProbes = 16
)

// ProbeResult is the outcome of an attempt to connect to a broker.
type ProbeResult int

// The results of a probe.
const (
	// ProbeAccepted means that the port is open. The kernel also accepts connections for a paused process.
	ProbeAccepted ProbeResult = iota
	// ProbeRefused means that the host is up and the port is closed (ECONNREFUSED).
	ProbeRefused
	// ProbeTimedOut means that the host did not respond in time.
	ProbeTimedOut
	// ProbeFailed is any other error, for example an unreachable host.
	ProbeFailed

	// NumProbeResults is the number of ProbeResult values.
	NumProbeResults = iota
)

// String returns the result's metric label.
func (r ProbeResult) String() string {
	switch r {
	case ProbeAccepted:
		return "accepted"
	case ProbeRefused:
		return "refused"
	case ProbeTimedOut:
		return "timed_out"
	case ProbeFailed:
		return "failed"
	}
	return "unknown"
}

// Suspicion marks a broker that may have died.
type Suspicion struct {
	BrokerID    int32
	BrokerEpoch int64
	// Since is when the session closed or this controller became active. A later heartbeat clears the suspicion.
	Since time.Time
	// AfterClaim is true if the broker never contacted this controller, and false if its session closed unexpectedly.
	AfterClaim bool

	// due is when to probe.
	due time.Time
}

// Probe asks the caller to open a TCP connection to a broker and close it without sending anything.
type Probe struct {
	// ID is unique within one Watch.
	ID          uint64
	BrokerID    int32
	BrokerEpoch int64
	// Address is the resolved address of the last successful probe, or else the registered host:port.
	Address string

	// registered is the address of the listener in the metadata.
	registered string
	// suspicion is nil for a first probe, which only establishes that the address is reachable.
	suspicion *Suspicion
}

// RefusedProbe is evidence that a broker's process has died.
type RefusedProbe struct {
	Suspicion
	// Address is the host:port that refused the connection.
	Address string
}

// Watch detects a killed broker in about 0.1 s, long before its session expires
// (docs/internals/design/elections.md#probes). When a session closes unexpectedly, the controller connects to the
// broker's port. A refusal means that the process is gone. A shorter session timeout would be simpler, but it would
// also fence brokers that merely stall.
//
// A firewall can refuse connections too, so a refusal counts only if the same resolved address has accepted one before.
// Every quorum node therefore probes each unfenced broker once in advance, and retries the failed probes when it
// becomes active. A result is valid for one broker epoch and one registered address.
//
// Watch does no I/O and is not safe for concurrent use. It tracks these states for each broker:
//
//	                 session closes           probeDelay           refused
//	reachable ----------------------> suspect ----------> probing ---------> FenceRefused
//	    ^                                |                   |
//	    +-- heartbeat, mass disconnect --+                   |
//	    +-- accepted, timed out, failed ---------------------+
//
// A suspicion gets one probe. If that proves nothing, the session timeout still applies. Fencing on the closed session
// alone was rejected, because connections also break between healthy processes.
type Watch struct {
	nextID uint64
	// reached holds the result of the first probe of each unfenced broker.
	reached map[int32]reach
	// untried are unfenced brokers that are not in reached.
	untried []int32
	// inFlight holds the running probes: at most one per broker, and maxProbes in total.
	inFlight map[int32]Probe

	// suspects is empty unless this node is the active controller. Only unfenced brokers are added.
	suspects map[int32]*Suspicion
	// closings holds each broker's last disconnect within massDisconnectWindow, oldest first. Entries outlive the
	// probe.
	closings []closing
	// claimedAt is when this controller became active. silentAt is when it will suspect the brokers that have not
	// contacted it; it is zero afterwards.
	claimedAt, silentAt time.Time
	massDisconnects     uint64
}

// reach records whether a broker was reachable.
type reach struct {
	brokerEpoch int64
	registered  string
	// remote is the resolved address that accepted the connection, or "" if the probe failed.
	remote string
}

type closing struct {
	*Suspicion
	at time.Time
}

// NewWatch returns a Watch that has probed no broker yet.
func NewWatch() *Watch {
	return &Watch{reached: map[int32]reach{}, inFlight: map[int32]Probe{}, suspects: map[int32]*Suspicion{}}
}

// MassDisconnects returns the number of closed sessions that exceeded the limit for probing.
func (w *Watch) MassDisconnects() uint64 { return w.massDisconnects }

// SyncBrokers drops fenced and unregistered brokers, and schedules a first probe for new ones.
func (w *Watch) SyncBrokers(img *fsm.Image) {
	before := w.reached
	w.reached, w.untried = make(map[int32]reach, len(before)), nil
	for b := range img.Brokers() {
		address, ok := probedAddress(b)
		if !ok {
			continue
		}
		if r, tried := before[b.ID]; tried && r.brokerEpoch == b.Epoch && r.registered == address {
			w.reached[b.ID] = r
		} else {
			w.untried = append(w.untried, b.ID)
		}
	}
}

// probedAddress returns the first listener of an unfenced broker.
func probedAddress(b *fsm.Broker) (string, bool) {
	if b.Fenced || len(b.Listeners) == 0 {
		return "", false
	}
	return b.Listeners[0].Address(), true
}

// Claimed is called when this node becomes the active controller. Unreachable brokers are probed again.
func (w *Watch) Claimed(img *fsm.Image, now time.Time) {
	w.Deactivate()
	w.claimedAt, w.silentAt = now, now.Add(failoverGrace)
	maps.DeleteFunc(w.reached, func(_ int32, r reach) bool { return r.remote == "" })
	w.SyncBrokers(img)
}

// Deactivate drops all suspicions, because this node is no longer the active controller.
func (w *Watch) Deactivate() {
	clear(w.suspects)
	w.closings, w.silentAt = nil, time.Time{}
}

// Closed records that a broker's last session closed without a goodbye. Calls must be in time order.
func (w *Watch) Closed(img *fsm.Image, live *Liveness, broker int32, brokerEpoch int64, at time.Time) {
	if b, ok := img.Broker(broker); !ok || b.Fenced || b.Epoch != brokerEpoch {
		return
	}
	s := &Suspicion{BrokerID: broker, BrokerEpoch: brokerEpoch, Since: at, due: at.Add(probeDelay)}
	w.suspect(img, live, closing{Suspicion: s, at: at})
}

// suspect schedules a probe. In a mass disconnect it cancels the probes of all affected brokers instead.
func (w *Watch) suspect(img *fsm.Image, live *Liveness, news closing) {
	w.closings = slices.DeleteFunc(w.closings, func(c closing) bool {
		return c.BrokerID == news.BrokerID || news.at.Sub(c.at) > massDisconnectWindow || live.clears(c.Suspicion)
	})
	w.closings = append(w.closings, news)
	if len(w.closings) <= w.disconnectLimit(img) {
		w.suspects[news.BrokerID] = news.Suspicion
		return
	}
	w.massDisconnects++
	for _, c := range w.closings {
		delete(w.suspects, c.BrokerID) // the result of a running probe will be ignored
	}
}

// disconnectLimit returns how many brokers may disconnect within the window: a third of the unfenced ones, and at least
// one. Brokers fenced within the window still count, so that the limit does not shrink during one event.
//
// With three brokers, one killed broker is fenced by a probe, but two killed together wait for their sessions to
// expire. With nine brokers, the limit is three.
func (w *Watch) disconnectLimit(img *fsm.Image) int {
	brokers := 0
	for b := range img.Brokers() {
		if !b.Fenced || slices.ContainsFunc(w.closings, func(c closing) bool { return c.BrokerID == b.ID }) {
			brokers++
		}
	}
	return max(1, brokers/3)
}

// Next returns the probes to start now. The caller must pass each result to [Watch.Answered].
func (w *Watch) Next(img *fsm.Image, live *Liveness, now time.Time) []Probe {
	w.suspectSilent(img, live, now)
	var probes []Probe
	for _, id := range slices.Sorted(maps.Keys(w.suspects)) {
		s := w.suspects[id]
		if _, busy := w.inFlight[id]; busy || now.Before(s.due) || len(w.inFlight) >= maxProbes {
			continue
		}
		b, ok := img.Broker(id)
		if !ok || b.Epoch != s.BrokerEpoch || live.clears(s) {
			delete(w.suspects, id)
			continue
		}
		if p, ok := w.begin(b, s); ok {
			probes = append(probes, p)
		} else {
			delete(w.suspects, id)
		}
	}
	return append(probes, w.tryNext(img)...)
}

// tryNext starts the first probes of new brokers.
func (w *Watch) tryNext(img *fsm.Image) []Probe {
	var probes []Probe
	w.untried = slices.DeleteFunc(w.untried, func(id int32) bool {
		if _, busy := w.inFlight[id]; busy || len(w.inFlight) >= maxProbes {
			return false
		}
		if b, ok := img.Broker(id); ok {
			if p, ok := w.begin(b, nil); ok {
				probes = append(probes, p)
			}
		}
		return true
	})
	return probes
}

// suspectSilent suspects the brokers that have not contacted a new controller within failoverGrace. They may have died
// together with the old controller, so no one saw their sessions close.
func (w *Watch) suspectSilent(img *fsm.Image, live *Liveness, now time.Time) {
	if w.silentAt.IsZero() || now.Before(w.silentAt) {
		return
	}
	w.silentAt = time.Time{}
	for b := range img.Brokers() {
		s := &Suspicion{BrokerID: b.ID, BrokerEpoch: b.Epoch, Since: w.claimedAt, AfterClaim: true, due: now}
		if !b.Fenced && !live.clears(s) {
			w.suspect(img, live, closing{Suspicion: s, at: now})
		}
	}
}

// begin records a probe as running. It returns false if the broker is fenced or has no listener.
func (w *Watch) begin(b *fsm.Broker, s *Suspicion) (Probe, bool) {
	address, ok := probedAddress(b)
	if !ok {
		return Probe{}, false
	}
	w.nextID++
	p := Probe{ID: w.nextID, BrokerID: b.ID, BrokerEpoch: b.Epoch, Address: address, registered: address, suspicion: s}
	if r := w.reached[b.ID]; r.remote != "" && r.brokerEpoch == b.Epoch && r.registered == address {
		p.Address = r.remote
	}
	w.inFlight[b.ID] = p
	return p, true
}

// Answered processes the result of a probe; remote is the address that accepted the connection. It returns true if the
// broker should be fenced: it is still suspected, and an address that accepted before has refused.
//
// Suspicions are compared by pointer. If the broker reconnected and disconnected again during the probe, the result
// belongs to the old suspicion, and the new one gets its own probe.
func (w *Watch) Answered(broker int32, id uint64, result ProbeResult, remote string) (RefusedProbe, bool) {
	p, ok := w.inFlight[broker]
	if !ok || p.ID != id {
		return RefusedProbe{}, false
	}
	delete(w.inFlight, broker)
	before := w.reached[broker]
	known := before.remote != "" && before.remote == p.Address &&
		before.brokerEpoch == p.BrokerEpoch && before.registered == p.registered
	if result == ProbeAccepted || !known {
		if result != ProbeAccepted {
			remote = ""
		}
		w.reached[broker] = reach{brokerEpoch: p.BrokerEpoch, registered: p.registered, remote: remote}
	}
	if p.suspicion == nil || w.suspects[broker] != p.suspicion {
		return RefusedProbe{}, false
	}
	delete(w.suspects, broker)
	return RefusedProbe{Suspicion: *p.suspicion, Address: p.Address}, known && result == ProbeRefused
}

// NextDue returns when Next should be called again, or the zero time if nothing is scheduled.
//
// It leaves out suspects that wait for a running probe or a free slot. Their time may have passed, and the caller would
// spin. Call Next again after each result.
func (w *Watch) NextDue() time.Time {
	if len(w.inFlight) >= maxProbes {
		return w.silentAt
	}
	due := w.silentAt
	for id, s := range w.suspects {
		if _, busy := w.inFlight[id]; !busy && (due.IsZero() || s.due.Before(due)) {
			due = s.due
		}
	}
	return due
}

func byBroker(a, b RefusedProbe) int { return cmp.Compare(a.BrokerID, b.BrokerID) }
