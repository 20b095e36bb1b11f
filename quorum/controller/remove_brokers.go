package controller

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// RemoveBrokers starts the removal of brokers: it marks and drains them. The balancer then moves their replicas in
// every balance.mode, and finishRemovals unregisters them. The plan comes from [PrepareBalance] with the same brokers.
//
// The request is refused if the plan cannot empty the brokers. Only a restore makes it refuse a repetition.
func (p *BalancePlan) RemoveBrokers(img *fsm.Image, env *Env, req *controllerv1.RemoveBrokersRequest) Decision[*controllerv1.RemoveBrokersResponse] {
	if refused := checkRemoval(img, req); refused != nil {
		return Decision[*controllerv1.RemoveBrokersResponse]{Refused: refused}
	}
	if refused := env.checkRestored(img, req.GetBrokerIds()); refused != nil {
		return Decision[*controllerv1.RemoveBrokersResponse]{Refused: refused}
	}
	reply := &controllerv1.RemoveBrokersResponse{Plan: p.describe(p.proposal.Moves)}
	var begun []int32
	var records []*metadatav1.Record
	for _, id := range distinct(req.GetBrokerIds()) {
		mark, running := img.Mark(fsm.MarkKey{Kind: fsm.MarkRemoving, Broker: id})
		switch {
		case running && mark.KeepCertificate == req.GetKeepCertificate():
			continue
		case !running && !slices.Contains(p.removing, id):
			reply.Skipped = append(reply.Skipped, id)
			continue
		case !running:
			mark, begun = env.mark(fsm.MarkKey{Kind: fsm.MarkRemoving, Broker: id}), append(begun, id)
		}
		mark.KeepCertificate = req.GetKeepCertificate()
		records = append(records, mark.Record())
		if env.Certificates.Used && !mark.KeepCertificate {
			if denial, obstacle := env.denyBroker(img, id); denial == nil {
				reply.Warnings = append(reply.Warnings,
					fmt.Sprintf("the certificate of broker %d will still work: %s", id, obstacle))
			}
		}
	}
	if refused := p.checkPossible(img, env, begun); refused != nil {
		return Decision[*controllerv1.RemoveBrokersResponse]{Refused: refused}
	}
	records = append(records, env.drainTogether(img, begun)...)
	why := reason("broker_removal_started", "%s being removed by request",
		brokersAre(without(distinct(req.GetBrokerIds()), reply.GetSkipped()...)))
	return Decision[*controllerv1.RemoveBrokersResponse]{Batches: env.batches(img, why, records), Reply: reply}
}

func checkRemoval(img *fsm.Image, req *controllerv1.RemoveBrokersRequest) *Refusal {
	if refused := refuseUnconfirmed(img); refused != nil {
		return refused
	}
	if n := len(req.GetBrokerIds()); n == 0 || n > MaxBrokersPerRemoval {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"the request names %d brokers; expected 1 to %d", n, MaxBrokersPerRemoval)
	}
	return nil
}

// checkRestored refuses to remove brokers while a restore may still need their strays. Operators and the Helm chart
// delete the disks of a removed broker. The brokers that are already being removed count as named in ids.
func (e *Env) checkRestored(img *fsm.Image, ids []int32) *Refusal {
	if n := img.NumAwaiting(); n > 0 {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"the restore has not found the longest log of %s, and any broker may have it; see `skiff quorum awaiting`",
			counted(n, "partition"))
	}
	if len(img.Lineage().Ancestors) == 0 { // without a restore, every missing topic was deleted on purpose
		return nil
	}
	leaves := func(r strayReplica) bool { return img.Removing(r.broker) || slices.Contains(ids, r.broker) }
	for _, t := range e.strays(img, nil) {
		kept := map[int32]*replicaLog{} // the longest log of each partition on the brokers that stay
		for _, r := range t.replicas {
			if best := kept[r.held.id.Partition]; !leaves(r) && !r.held.unreadable && (best == nil || r.held.compare(best) > 0) {
				kept[r.held.id.Partition] = &r.held
			}
		}
		for _, r := range t.replicas {
			best := kept[r.held.id.Partition]
			if leaves(r) && r.held.end > r.held.start && (best == nil || r.held.compare(best) > 0) {
				return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
					"broker %d has records of %s-%d that no remaining broker has, and the restored metadata lacks that partition; "+
						"run `skiff topic undelete --id %s`, or wait until the stray expires (log.stray.retention.ms)",
					r.broker, cmp.Or(t.name, t.id.String()), r.held.id.Partition, t.id)
			}
		}
	}
	return nil
}

// MaxBrokersPerRemoval bounds the brokers of one request (I20).
const MaxBrokersPerRemoval = 1_000

// checkPossible refuses to begin removals if the plan does not empty every broker that is being removed.
func (p *BalancePlan) checkPossible(img *fsm.Image, env *Env, begun []int32) *Refusal {
	if len(begun) == 0 {
		return nil
	}
	if missing := env.UsageReports.Missing(img); len(missing) > 0 || p.proposal.CountsOnly && p.halted != "" {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVENTORY_AWAITED,
			"not all brokers have reported their disk usage yet; retry in a moment")
	}
	for _, problem := range p.proposal.Problems {
		if problem.Code != planner.ProblemDiskFull && slices.Contains(p.removing, problem.Broker) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION, "broker %d cannot be emptied: %s%s",
				problem.Broker, problemText(problem), ifLost(img, problem))
		}
	}
	return nil
}

// ifLost says how to remove a broker that is down and will not return, although the plan has a problem.
func ifLost(img *fsm.Image, problem planner.Problem) string {
	b, registered := img.Broker(problem.Broker)
	switch {
	case registered && !b.Fenced:
		return ""
	case problem.Code == planner.ProblemRacks && registered:
		return fmt.Sprintf(". If the rack is lost, run `skiff broker unregister %d` first", b.ID)
	case problem.Code == planner.ProblemOffline:
		return fmt.Sprintf(". If its disk is lost, delete the topic, or give up the records as `skiff explain broker %d` says", problem.Broker)
	}
	return ""
}

// drainTogether drains brokers so that no leadership moves from one of them to another. It skips a broker that is held
// or has no current registration; [Env.register] drains that one when it returns.
func (e *Env) drainTogether(img *fsm.Image, ids []int32) []*metadatav1.Record {
	var holds, elections []*metadatav1.Record
	for _, id := range ids {
		if b, ok := img.Broker(id); ok && b.Epoch != fsm.VoidEpoch && !b.HeldFenced() {
			h := &holding{img: img, env: e, broker: b, hold: metadatav1.BrokerHold_BROKER_HOLD_DRAINED, alsoDrained: ids}
			holds, elections = append(holds, h.holdRecord(nil)...), append(elections, h.moveLeadersOff(id)...)
		}
	}
	return append(holds, elections...)
}

// CancelRemovals ends removals and resumes the drained brokers. Running moves finish, and moved replicas stay.
func CancelRemovals(img *fsm.Image, env *Env, req *controllerv1.RemoveBrokersRequest) Decision[*controllerv1.RemoveBrokersResponse] {
	if refused := checkRemoval(img, req); refused != nil {
		return Decision[*controllerv1.RemoveBrokersResponse]{Refused: refused}
	}
	d := Decision[*controllerv1.RemoveBrokersResponse]{Reply: &controllerv1.RemoveBrokersResponse{}}
	for _, id := range distinct(req.GetBrokerIds()) {
		b, registered := img.Broker(id)
		if !img.Removing(id) || !registered && img.NumReplicasOf(id) == 0 { // the second only awaits its denial
			d.Reply.Skipped = append(d.Reply.Skipped, id)
			continue
		}
		records := []*metadatav1.Record{fsm.Mark{MarkKey: fsm.MarkKey{Kind: fsm.MarkRemoving, Broker: id}}.Record()}
		if registered && b.Epoch != fsm.VoidEpoch && b.Drained() {
			records = append(records, (&holding{img: img, env: env, broker: b}).holdRecord(nil)...)
		}
		d.Batches = append(d.Batches,
			env.batches(img, reason("broker_removal_cancelled", "the removal of broker %d was cancelled", id), records)...)
	}
	return d
}

// finishRemovals unregisters the brokers that are being removed and have no replica left. It marks their directories,
// so the next registration is refused and the process exits with code 78.
//
// A certificate is denied after the long session timeout.
// Otherwise the broker could not connect to receive that refusal.
func (e *Env) finishRemovals(s *survey) (batches []*metadatav1.Batch, unregistered []int32) {
	for mark := range s.img.Marks(fsm.MarkRemoving) {
		id, deny := mark.Broker, e.Certificates.Used && !mark.KeepCertificate
		b, registered := s.img.Broker(id)
		if s.img.NumReplicasOf(id) > 0 || deny && !registered && s.unchangedFor(id) < e.Liveness.longTimeout {
			continue
		}
		if e.checkRestored(s.img, nil) != nil {
			break
		}
		var records []*metadatav1.Record
		if registered {
			for _, directory := range b.Directories {
				records = append(records, e.mark(fsm.MarkKey{Kind: fsm.MarkRemoved, Broker: id, ID: directory}).Record())
			}
			records, unregistered = append(records, unregisterRecord(b)), append(unregistered, id)
		} else if deny {
			if denial, _ := e.denyBroker(s.img, id); denial != nil { // RemoveBrokers has warned of an obstacle
				records = append(records, denial)
			}
		}
		if !registered || !deny {
			records = append(records, fsm.Mark{MarkKey: mark.MarkKey}.Record())
		}
		batches = append(batches,
			e.batches(s.img, reason("broker_removed", "broker %d is being removed and has no replicas left", id), records)...)
	}
	return batches, unregistered
}

// checkNotRemoved refuses a broker that returns with a directory from before its removal. It would be active again, and
// not drained. The id is free for a new broker.
func checkNotRemoved(img *fsm.Image, req *controllerv1.RegisterRequest) *Refusal {
	for _, directory := range uuidsOf(req.GetDirectories()) {
		if _, ok := img.Mark(fsm.MarkKey{Kind: fsm.MarkRemoved, Broker: req.GetBrokerId(), ID: directory}); ok {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REGISTRATION,
				"broker %d was removed with `skiff broker remove`, and other brokers have all its replicas; to add it again, start it with empty log directories",
				req.GetBrokerId())
		}
	}
	return nil
}

func distinct(ids []int32) []int32 { return slices.Compact(slices.Sorted(slices.Values(ids))) }
