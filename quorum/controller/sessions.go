package controller

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// maxNamedInReason bounds the brokers, directories or partitions that a reason lists (I20).
const maxNamedInReason = 8

// ExpireSessions fences the brokers with expired sessions and returns their ids. They are fenced in one decision, so
// leadership never moves from one dead broker to another. While many brokers are silent, sessions last for the long
// timeout (docs/internals/design/elections.md#sessions).
func ExpireSessions(img *fsm.Image, env *Env) Decision[[]int32] {
	if !env.Liveness.manySilent(img, env.Now) {
		return fenceExpired(img, env)
	}
	// A decision must not change the soft state, so this one reads a copy.
	extended, live := *env, *env.Liveness
	extended.Liveness, live.manySilentAt = &live, env.Now
	d := fenceExpired(img, &extended)
	d.Update = func(s *SoftState) {
		s.Liveness.manySilentAt = live.manySilentAt
		clearShutdowns(d.Reply)(s)
	}
	return d
}

func fenceExpired(img *fsm.Image, env *Env) Decision[[]int32] {
	ids := env.Liveness.Expired(img, env.Now)
	if len(ids) == 0 || env.othersExpireSoon(img) {
		return Decision[[]int32]{}
	}
	brokers := make([]*fsm.Broker, 0, len(ids))
	for _, id := range ids {
		if b, ok := img.Broker(id); ok {
			brokers = append(brokers, b)
		}
	}
	return Decision[[]int32]{
		Batches: env.splitBatches(img, env.expiryReason(brokers), env.fence(img, brokers)),
		Reply:   ids,
		Update:  clearShutdowns(ids),
	}
}

// othersExpireSoon reports whether every unfenced broker is silent while some still have a session. Fencing then waits
// for those, for at most half the long timeout. The wait costs nothing, because there is no broker to fail over to.
//
// Brokers that die together sent their last heartbeats at different times. Fenced one by one, they would shrink every
// ISR to the broker that happened to expire last, and all partitions would depend on its return.
//
// For example, three brokers send their last heartbeats at 0 s, 0.4 s and 0.9 s. The first expires
// at 9 s, and all three are fenced together after 9.9 s. A heartbeat from any of them ends the wait.
func (e *Env) othersExpireSoon(img *fsm.Image) bool {
	pending := false
	for b := range img.Brokers() {
		if b.Fenced {
			continue
		}
		overdue := e.Liveness.Overdue(b, e.Now)
		if e.Liveness.silence(b, e.Now) != silenceLong || overdue > e.Liveness.longTimeout/2 {
			return false
		}
		pending = pending || overdue <= 0
	}
	return pending
}

func clearShutdowns(ids []int32) func(*SoftState) {
	return func(s *SoftState) {
		for _, id := range ids {
			s.Liveness.ClearControlledShutdownOffset(id)
		}
	}
}

func (e *Env) expiryReason(brokers []*fsm.Broker) *metadatav1.Reason {
	parts := make([]string, 0, maxNamedInReason)
	for _, b := range brokers {
		if len(parts) == maxNamedInReason {
			parts = append(parts, fmt.Sprintf("and %d more", len(brokers)-maxNamedInReason))
			break
		}
		silent := e.Now.Sub(e.Liveness.contactOf(b).last).Round(100 * time.Millisecond).Seconds()
		parts = append(parts, fmt.Sprintf("broker %d sent no heartbeat for %.1f s", b.ID, silent))
	}
	first, extended := e.Liveness.contactOf(brokers[0]), ""
	if e.Liveness.extension(first) > 0 {
		extended = ", extended because too many brokers were silent or fenced"
	}
	return reason("session_expired", "%s (session timeout %s%s)",
		strings.Join(parts, ", "), e.Liveness.timeoutOf(first), extended)
}

// FenceRefused fences the brokers that refused a probe and returns their ids. It skips a broker that has sent a
// heartbeat or registered again while the result was queued.
func FenceRefused(img *fsm.Image, env *Env, refused []RefusedProbe) Decision[[]int32] {
	var brokers []*fsm.Broker
	var ids []int32
	var parts []string
	for _, r := range slices.SortedFunc(slices.Values(refused), byBroker) {
		b, ok := img.Broker(r.BrokerID)
		if !ok || b.Fenced || b.Epoch != r.BrokerEpoch || env.Liveness.clears(&r.Suspicion) {
			continue
		}
		brokers, ids = append(brokers, b), append(ids, b.ID)
		if len(parts) < maxNamedInReason {
			parts = append(parts, r.text())
		}
	}
	if len(brokers) == 0 {
		return Decision[[]int32]{}
	}
	if more := len(brokers) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return Decision[[]int32]{
		Batches: env.splitBatches(img, reason("probe_refused", "%s", strings.Join(parts, ", ")), env.fence(img, brokers)),
		Reply:   ids,
		Update:  clearShutdowns(ids),
	}
}

func (r RefusedProbe) text() string {
	what := "its connection closed"
	if r.AfterClaim {
		what = "it did not contact the new controller"
	}
	return fmt.Sprintf("broker %d has died: %s and %s refuses connections", r.BrokerID, what, r.Address)
}
