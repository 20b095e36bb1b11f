package main

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Reasons of the batches whose elections have their own rules.
const (
	completeLog      = "complete_log"
	uncleanRequested = "unclean_election_requested"
	restoreComplete  = "inventories_complete"
	restoreForced    = "recovery_election_requested"
)

// completeWait is how long a complete log must wait for the other last in-sync replicas.
const completeWait = 30 * time.Second

// The holds of a broker.
const (
	holdNone    = metadatav1.BrokerHold_BROKER_HOLD_UNSPECIFIED
	holdDrained = metadatav1.BrokerHold_BROKER_HOLD_DRAINED
	holdFenced  = metadatav1.BrokerHold_BROKER_HOLD_FENCED
)

// requestElections moves leaders in the ways that no fault does: by an operator's request, or by a report about a disk.
func (s *Sim) requestElections() {
	s.agenda.after(s.between(s.opt.Elections/2, 3*s.opt.Elections/2), nil, s.requestElections)
	b := s.brokers[s.rnd.IntN(len(s.brokers))]
	switch n := s.rnd.IntN(12); {
	case n < 3 || s.quiet:
		for reg := range s.check.head.Brokers() {
			if reg.Hold != holdNone {
				s.brokerByID(reg.ID).setHold(holdNone)
			}
		}
	case n == 3:
		b.setHold(holdDrained)
	case n == 4:
		b.setHold(holdFenced)
	case n == 5:
		b.reportUnwritable()
	case n == 6:
		b.reportDamage()
	case n < 10 && s.opt.Unclean:
		operate(s, controller.ElectLeaders,
			&controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN})
	default:
		operate(s, controller.ElectLeaders,
			&controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_PREFERRED})
	}
}

// decider is a decision function of the controller.
type decider[Req, Resp any] = func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp]

// operate sends an operator's request to the Raft leader, without retries.
func operate[Req, Resp any](s *Sim, decide decider[Req, Resp], req Req) {
	op := opOf(s, interruptible(s, decide), req, "elector", "")
	if n := s.raft.leader; n != nil {
		s.net.send(&s.visitor.proc, &n.proc, func() { n.submit(op(s.uuid()), time.Second, func(active.Outcome) {}) })
	}
}

// interruptible commits only the first record of the decision that s.interrupt names, and then changes the controller.
// That happens to a decision of several entries, but no simulated cluster is large enough for one.
func interruptible[Req, Resp any](s *Sim, decide decider[Req, Resp]) decider[Req, Resp] {
	return func(img *fsm.Image, env *controller.Env, req Req) controller.Decision[Resp] {
		d := decide(img, env, req)
		if len(d.Batches) > 0 && d.Batches[0].GetReason().GetCode() == s.interrupt {
			d.Batches, s.interrupt = d.Batches[:1], ""
			d.Batches[0].Records = d.Batches[0].GetRecords()[:1]
			s.later(2*s.opt.Disk, func() { s.raft.elect(s.raft.leader) })
		}
		return d
	}
}

func (b *broker) setHold(hold metadatav1.BrokerHold) {
	operate(b.s, controller.HoldBroker, &controllerv1.HoldBrokerRequest{BrokerId: b.id, Hold: hold})
}

// reportUnwritable makes the heartbeats report full or hung disks, for long enough that the controller acts.
func (b *broker) reportUnwritable() {
	b.unwritableUntil, b.hung = b.s.agenda.now+int64(2*fsm.UnwritableGrace), b.s.rnd.IntN(2) == 0
}

// reportDamage reports all logs of the broker as damaged. They stay intact, because the repair is not simulated.
func (b *broker) reportDamage() {
	req := &controllerv1.AlterPartitionsRequest{BrokerId: b.id, BrokerEpoch: b.life.Epoch}
	for _, id := range sortedKeys(b.replicas) {
		st := b.replicas[id].solo.State()
		req.Damaged = append(req.Damaged, &controllerv1.DamagedReplica{
			TopicId: id.Topic.Bytes(), PartitionId: id.Partition, PartitionEpoch: st.PartitionEpoch,
			Successors: minus(st.ISR, []int32{b.id}), Repair: b.s.rnd.IntN(2) == 0,
		})
	}
	if b.up && !b.frozen {
		ask(b, controller.AlterPartitions, req, "AlterPartitions", func(*controllerv1.AlterPartitionsResponse, error) {})
	}
}

// countElection counts a new leader twice: by where it comes from, and by the reason of its batch.
func (c *checker) countElection(was *partitionModel, leader int32) {
	source := "outside the ISR and the ELR"
	switch {
	case slices.Contains(was.adding, leader):
		source = "an added replica"
	case slices.Contains(was.isr, leader):
		source = "the ISR"
	case slices.Contains(was.elr, leader):
		source = "the ELR"
	case len(was.replicas) == 1:
		source = "the only replica"
	}
	c.s.stats.elections[source]++
	c.s.stats.elections[c.reason]++
	if c.reason == completeLog {
		c.s.stats.recoveries++
	}
}

// allowsLoss reports whether the topic's config or an operator allows the current batch to give up records.
func (c *checker) allowsLoss(topic fsm.UUID) bool {
	return c.reason == uncleanRequested || c.reason == restoreForced || c.settings.now.unclean(c.topicNames[topic])
}
