package main

import (
	"strings"
	"time"

	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// probe connects to a broker's port. The kernel accepts for a running or frozen process, and refuses for a dead one. If
// the host is off or unreachable, the probe times out.
func (n *node) probe(p active.Probe) {
	s := n.s
	s.stats.probes++
	answered := func(result controller.ProbeResult, in time.Duration) {
		remote := ""
		if result == controller.ProbeAccepted {
			remote = p.Address
		}
		s.agenda.after(in, &n.proc, func() {
			s.tracef("%s: the port of broker %d %s", n.name, p.BrokerID, result)
			n.step(active.ProbeAnswered{ID: p.ID, BrokerID: p.BrokerID, Result: result, Remote: remote})
		})
	}
	var b *broker
	for _, each := range s.brokers {
		if strings.HasPrefix(p.Address, each.name+":") {
			b = each
		}
	}
	delay := s.net.delay()
	s.agenda.after(delay, &n.proc, func() {
		switch {
		case b == nil || b.poweredOff || !s.net.reaches(&n.proc, &b.proc):
			answered(controller.ProbeTimedOut, p.Timeout-delay)
		case b.up:
			answered(controller.ProbeAccepted, s.net.delay())
		default:
			answered(controller.ProbeRefused, s.net.delay())
		}
	})
}
