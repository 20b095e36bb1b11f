package controller

import (
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// The checks in this file stop two processes from using one identity or one address. A conflict with another
// broker is refused with DUPLICATE_BROKER_REGISTRATION. Brokers retry that code for longer than a session, because the
// other process may just have died.

// checkNotACopy refuses a process that runs on a copy of a running broker's log directory.
//
// A new incarnation with the old directory ids is normally a restart, and replaces the old one without delay. A copy
// has the same ids. Without this check, the two processes would take the registration from each other forever.
//
// For example, B is a clone of the running broker A, with the same address:
//
//  1. B registers. It looks like a restart and is accepted.
//  2. A's next heartbeat has a stale epoch, so A registers again. A dead process could not do that, so the id is now
//     contested.
//  3. B registers again and is refused for as long as A stays connected.
func (e *Env) checkNotACopy(img *fsm.Image, req *controllerv1.RegisterRequest, incarnation fsm.UUID) *Refusal {
	was, ok := img.Broker(req.GetBrokerId())
	if !ok || was.IncarnationID == incarnation || lostBy(was, true, req) == nil || !e.Liveness.isConnected(was, e.Now) {
		return nil
	}
	// A copy that also advertises the same address looks like a restart, until the replaced process registers again.
	if slices.EqualFunc(was.Listeners, req.GetListeners(), sameListener) && !e.Liveness.takeovers[was.ID].contested {
		return nil
	}
	return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION,
		"broker id %d is in use by a running process%s with the same log directory id, so one directory is a copy of the other; "+
			"start a new broker with an empty directory and its own node.id", was.ID, atAddress(was))
}

func atAddress(b *fsm.Broker) string {
	if len(b.Listeners) == 0 {
		return ""
	}
	return " at " + b.Listeners[0].Address()
}

// checkAddressesFree refuses an advertised address that belongs to a running broker or to a quorum node. Clients and
// followers would connect to that process, and every partition that the new broker leads would be unreachable.
func (e *Env) checkAddressesFree(img *fsm.Image, id int32, listeners []fsm.Listener) *Refusal {
	for other := range img.Brokers() {
		if other.ID == id || other.Fenced && !e.Liveness.isConnected(other, e.Now) {
			continue
		}
		if address, shared := fsm.SharedAddress(listeners, other.Listeners); shared {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_BROKER_REGISTRATION,
				"broker %d advertises %s, which is the address of broker %d; give each broker its own advertised.listeners", id, address, other.ID)
		}
	}
	for node := range img.Controllers() {
		if address, shared := fsm.SharedAddress(listeners, node.Listeners); shared {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
				"broker %d advertises %s, which is the address of quorum node %d; correct advertised.listeners", id, address, node.ID)
		}
	}
	return nil
}

// takeover describes the last time that a broker id passed to another incarnation.
type takeover struct {
	replaced fsm.UUID
	// contested is true if the id went back to the incarnation that had lost it. Both processes were running.
	contested bool
}

// noteRegistration records an accepted registration. was is the previous one, or nil.
func (l *Liveness) noteRegistration(was *fsm.Broker, req *controllerv1.RegisterRequest) {
	delete(l.refused, req.GetBrokerId())
	if incarnation := fsm.UUID(req.GetIncarnationId()); was != nil && was.IncarnationID != incarnation {
		l.takeovers[was.ID] = takeover{replaced: was.IncarnationID, contested: l.takeovers[was.ID].replaced == incarnation}
		l.noteRestart(was.ID, req.GetPreviousBrokerEpoch() != was.Epoch && onlyProcessDied(was, req))
		if offset, ok := l.applied[was.ID]; ok {
			l.appliedBefore[was.ID] = offset
		}
	}
}

// isConnected reports whether the registered process of a broker appears to be running, fenced or not.
func (l *Liveness) isConnected(b *fsm.Broker, now time.Time) bool {
	return l.Alive(b.ID, b.Epoch, now) && l.silence(b, now) != silenceLong
}

// Anyone who can reach the quorum can cause refusals, so their number and their age are bounded (I20).
const (
	maxRefusedRegistrations = 100
	refusalRetention        = 10 * time.Minute
)

// refusedRegistration is kept for `skiff explain`. A refusal writes no record, so the history does not have it.
type refusedRegistration struct {
	message string
	at      time.Time
}

func (r refusedRegistration) expired(now time.Time) bool { return now.Sub(r.at) > refusalRetention }

// NoteRefusal remembers r if it refuses a broker's registration. It returns the broker id, and true for the first of a
// series of refusals, which the caller logs.
func (l *Liveness) NoteRefusal(r *Refusal, now time.Time) (broker int32, first bool) {
	if r.registrant == nil {
		return 0, false
	}
	broker = *r.registrant
	maps.DeleteFunc(l.refused, func(_ int32, old refusedRegistration) bool { return old.expired(now) })
	_, repeated := l.refused[broker]
	if !repeated && len(l.refused) == maxRefusedRegistrations {
		return broker, false
	}
	l.refused[broker] = refusedRegistration{message: r.Message, at: now}
	return broker, !repeated
}
