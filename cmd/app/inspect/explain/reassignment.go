package explain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Waits lists what a partition's reassignment is waiting for. The list is empty if no reassignment is running.
func Waits(f Facts, p fsm.Partition) []string {
	waits := []string{}
	if !moving(p) {
		return waits
	}
	if p.Leader == noLeader {
		waits = append(waits, "a leader to copy from")
	}
	for _, id := range awaited(p) {
		waits = append(waits, fmt.Sprintf("replica %d: %s", id, f.OfReplica(p, id).Recorded))
	}
	if p.Recovering {
		waits = append(waits, "the leader to recover from an unclean election")
	}
	return waits
}

const copying = "it is copying from leader %d, or waiting for its turn"

// Copying is the element of [Waits] for a new replica without a fault.
func Copying(replica, leader int32) string {
	return fmt.Sprintf("replica %d: "+copying, replica, leader)
}

func moving(p fsm.Partition) bool { return len(p.Adding)+len(p.Removing) > 0 }

// awaited returns the replicas that a reassignment waits for. These are the added replicas. They are all target
// replicas if the replication factor shrinks, or if the added ones are in sync but fewer than min.insync.replicas. The
// controller applies the same rule.
func awaited(p fsm.Partition) []int32 {
	inSync := func(id int32) bool { return slices.Contains(p.ISR, id) }
	added := slices.DeleteFunc(slices.Clone(p.Adding), inSync)
	if !moving(p) || len(added) > 0 && len(p.Adding) >= len(p.Removing) {
		return added
	}
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return inSync(id) || slices.Contains(p.Removing, id) })
}

// reassigned explains a running reassignment.
func (e *Explanation) reassigned(f Facts, p fsm.Partition) {
	if !moving(p) {
		return
	}
	e.because("its replicas are being reassigned: adding %v, removing %v", p.Adding, p.Removing)
	for _, event := range slices.Backward(f.Events) {
		code := event.GetReason().GetCode()
		chosen := strings.HasPrefix(code, controller.BalanceReasonPrefix)
		if !slices.ContainsFunc(event.GetChanges(), func(c *quorumv1.HistoryChange) bool { return c.GetSubject() == e.Subject }) {
			continue
		}
		if chosen {
			e.because("the balancer moves it, because %s", Reason(event))
		}
		if chosen || code == "reassignment_started" {
			break
		}
	}
	for _, wait := range Waits(f, p) {
		e.because("the reassignment waits for %s", wait)
	}
	for _, id := range awaited(p) {
		if f.Running(id) {
			e.needs("replica %d must catch up and join the ISR; this happens automatically", id)
		} else {
			e.needs("broker %d must come back so that replica %d can catch up; see skiff explain broker %d", id, id, id)
		}
	}
	e.needs("or return to the original replicas: skiff reassign cancel %s", e.Subject)
}
