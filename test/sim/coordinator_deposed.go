package main

import (
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// deposedConnection is the number of all connections to a deposed coordinator. No request on it counts as late.
const deposedConnection = math.MaxUint64

// succession is the newest coordinator of a partition, and the one before it.
//
// A broker that is cut off keeps its coordinator, but random faults seldom bring the one dangerous request there. So
// the simulator keeps the memory of each transaction coordinator that has stopped, and lets it answer as if it still
// ran.
type succession struct{ current, deposed *coordinator }

func (c *txnChecker) noteLoaded(loaded *coordinator) {
	if loaded.h.topic != fsm.TransactionsTopic {
		return
	}
	switch x := &c.successions[loaded.h.id.Partition]; {
	case x.current == nil || loaded.driver.LeaderEpoch == x.current.driver.LeaderEpoch:
		x.current = loaded
	case loaded.driver.LeaderEpoch > x.current.driver.LeaderEpoch:
		x.current, x.deposed = loaded, x.current
	}
}

// submit passes a request to the coordinator of a partition. Some requests try the deposed coordinator first.
func (b *broker) submit(id fsm.PartitionID, req kmsg.Request, connection uint64, respond responder) {
	s := b.s
	old := s.txns.successions[id.Partition].deposed
	if old != nil && old.h.id == id && !old.running() && s.raft.unruly && s.rnd.IntN(3) == 0 {
		if resp := old.answerFromMemory(req); errorOf(resp) == nil {
			s.tracef("%s confirms a request in epoch %d, although it is deposed", old.h, old.driver.LeaderEpoch)
			respond(resp, nil)
			return
		}
	}
	b.coordinatorOf(id).submit(req, connection, respond)
}

// answerFromMemory returns the response of a coordinator whose writes fail and whose jobs never finish, or nil.
func (c *coordinator) answerFromMemory(req kmsg.Request) (resp kmsg.Response) {
	m, now, call := c.driver.Machine, c.h.b.s.agenda.time(), &machine.Call{Request: req, Connection: deposedConnection}
	var apply func(machine.Effects)
	apply = func(e machine.Effects) {
		for _, r := range e.Replies {
			if r.To == call {
				resp = r.Response
			}
		}
		for _, w := range e.Writes {
			apply(m.CompleteWrite(now, w, machine.Outcome{Refusal: kerr.CoordinatorNotAvailable}))
		}
	}
	apply(m.Handle(now, call))
	apply(m.Abandon(now, call))
	return resp
}
