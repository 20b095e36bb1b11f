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
)

// completeWait is how long a complete log must wait for the other last in-sync replicas (ADR 0147).
const completeWait = 30 * time.Second

// requestElections is an operator who elects leaders, and drains and resumes brokers.
func (s *Sim) requestElections() {
	if s.quiet {
		return
	}
	s.agenda.after(s.between(s.opt.Elections/2, 3*s.opt.Elections/2), nil, s.requestElections)
	elect := &controllerv1.ElectLeadersRequest{Type: controllerv1.ElectionType_ELECTION_TYPE_PREFERRED}
	op := opOf(s, controller.ElectLeaders, elect, "elector", "ElectLeaders")
	switch n := s.rnd.IntN(4); {
	case n < 2:
		hold := &controllerv1.HoldBrokerRequest{BrokerId: s.brokers[0].id}
		if n == 0 {
			hold.Hold = metadatav1.BrokerHold_BROKER_HOLD_DRAINED
		}
		op = opOf(s, controller.HoldBroker, hold, "elector", "HoldBroker")
	case n == 2 && s.opt.Unclean:
		elect.Type = controllerv1.ElectionType_ELECTION_TYPE_UNCLEAN
	}
	if n := s.raft.leader; n != nil {
		s.net.send(&s.visitor.proc, &n.proc, func() { n.submit(op(s.uuid()), time.Second, func(active.Outcome) {}) })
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
	return c.reason == uncleanRequested || c.settings.now.unclean(c.topicNames[topic])
}
