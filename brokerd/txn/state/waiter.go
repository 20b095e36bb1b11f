package state

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// waiter is a call that needs its turn on an id.
type waiter struct {
	call *machine.Call
	// producer is the sender. It is noProducer in the first InitProducerId of a producer.
	producer producer
	// partitions are added to the transaction if adds is set, and only verified otherwise.
	partitions []partition
	adds       bool
	deadline   time.Time
}

// idOf returns the transactional id of a request that can wait, and "" for any other.
func idOf(request kmsg.Request) string {
	switch req := request.(type) {
	case *kmsg.InitProducerIDRequest:
		if req.TransactionalID != nil {
			return *req.TransactionalID
		}
	case *kmsg.AddPartitionsToTxnRequest:
		return req.TransactionalID
	case *kmsg.AddOffsetsToTxnRequest:
		return req.TransactionalID
	case *kmsg.EndTxnRequest:
		return req.TransactionalID
	case *VerifyRequest:
		return req.TransactionalID
	}
	return ""
}

// enqueue serves a call for a known id, or lets it wait. Only a call that must wait needs space in the budget, so that
// transactions can still end when it is full.
func (s *Transactions) enqueue(w waiter) {
	id := idOf(w.call.Request)
	e := s.entries[id]
	switch {
	case id == "":
		s.refuse(w.call, kerr.InvalidRequest)
	case e == nil:
		s.refuse(w.call, kerr.InvalidProducerIDMapping)
	case e.phase == blocked:
		s.refuse(w.call, kerr.CoordinatorNotAvailable)
	case e.activity != nil && !e.ready() && (len(e.waiting) >= waitersMax || !s.cfg.Budget.Allows(Work, w.bytes())):
		s.refuseBusy(w.call)
	default:
		e.activate()
		w.deadline = s.now.Add(waitMax)
		e.waiting = append(e.waiting, w)
		s.advance(e)
	}
}

// Abandon forgets a waiting call. Otherwise it could later begin a transaction that has no client.
func (s *Transactions) Abandon(now time.Time, c *machine.Call) machine.Effects {
	s.now = now
	if e := s.entries[idOf(c.Request)]; e != nil && e.activity != nil {
		e.waiting = slices.DeleteFunc(e.waiting, func(w waiter) bool { return w.call == c })
		s.advance(e)
	}
	return s.effects()
}

// pop removes the oldest waiting call.
func (a *activity) pop() waiter {
	w := a.waiting[0]
	a.waiting = slices.Delete(a.waiting, 0, 1)
	return w
}

func (s *Transactions) refuseOverdue(e *entry) {
	for len(e.waiting) > 0 && !s.now.Before(e.waiting[0].deadline) {
		s.refuseBusy(e.pop().call)
	}
}

// refuseBusy asks the client to retry. Older versions of sarama fail on CONCURRENT_TRANSACTIONS in InitProducerId.
func (s *Transactions) refuseBusy(c *machine.Call) {
	if _, ok := c.Request.(*kmsg.InitProducerIDRequest); ok {
		s.refuse(c, kerr.CoordinatorLoadInProgress)
	} else {
		s.refuse(c, kerr.ConcurrentTransactions)
	}
}

// serve gives the oldest waiting call its turn. It removes the call from the queue, or starts a write or a job after
// which the call is served again.
func (s *Transactions) serve(e *entry) {
	switch req := e.waiting[0].call.Request.(type) {
	case *kmsg.InitProducerIDRequest:
		s.serveInit(e, req)
	case *kmsg.EndTxnRequest:
		s.serveEnd(e, req)
	default:
		if e.waiting[0].adds {
			s.serveAdditions(e)
		} else {
			s.serveVerification(e)
		}
	}
}

// admit checks the producer and the connection of the oldest waiting call. If the call must not be executed, admit
// answers and removes it.
func (s *Transactions) admit(e *entry, st *status) bool {
	w := &e.waiting[0]
	_, fromBroker := w.call.Request.(*VerifyRequest)
	switch {
	case st.phase == dead, w.producer.id != st.producerID && !st.isRetry(w.producer):
		s.refuse(e.pop().call, kerr.InvalidProducerIDMapping)
	case w.producer != st.current():
		s.refuse(e.pop().call, kerr.ProducerFenced)
	case fromBroker:
		return true
	case !raisesEpoch(w.call.Request) && s.cfg.Late(w.producer.id, w.producer.epoch, w.call.Connection):
		s.reply(e.pop().call, nil)
	default:
		return true
	}
	return false
}

// answerAfter writes a status, and answers the oldest waiting call with the result.
func (s *Transactions) answerAfter(e *entry, st status) {
	e.answering = append(e.answering, e.pop())
	s.write(e, st)
}
