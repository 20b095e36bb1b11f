package main

import (
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
)

// requestAttempts is how often a client tries one request; each attempt may find another node.
const requestAttempts = 6

// operator is a client that reassigns partitions or changes configs. A model checks its responses.
type operator struct {
	proc
	s    *Sim
	ctrl *node
	// think is the mean pause between requests. next returns a request, or nil to skip a turn.
	think time.Duration
	next  func() (modelledRequest, func(id fsm.UUID) *active.Op)
}

func (o *operator) loop() {
	s := o.s
	if s.quiet {
		return
	}
	s.agenda.after(s.between(o.think/4, 2*o.think), &o.proc, func() {
		what, op := o.next()
		if what == nil {
			o.loop()
			return
		}
		o.ask(what, op, o.loop)
	})
}

// ask sends a request and retries until it gets a response or runs out of attempts.
func (o *operator) ask(what modelledRequest, op func(fsm.UUID) *active.Op, done func()) {
	q := &pendingRequest{o: o, what: what, op: op, done: done}
	q.begin()
	q.attempt(requestAttempts)
}

// pendingRequest is a request in progress.
type pendingRequest struct {
	o    *operator
	id   fsm.UUID
	what modelledRequest
	op   func(fsm.UUID) *active.Op
	done func()
}

// begin gives the request a new id.
func (q *pendingRequest) begin() {
	q.id = q.o.s.uuid()
	q.o.s.check.sent(q.id, q.what)
}

func (q *pendingRequest) end(answer string) {
	s := q.o.s
	s.check.finished(q.id)
	s.tracef("%s: %v -> %s", q.o.name, q.what, answer)
	s.stats.petitions[answer != "unknown"]++
	q.done()
}

// attempt sends the request to the presumed active controller.
func (q *pendingRequest) attempt(left int) {
	o, s := q.o, q.o.s
	if left == 0 || s.quiet {
		q.end("unknown")
		return
	}
	if o.ctrl == nil || left == requestAttempts && s.rnd.IntN(8) == 0 {
		o.ctrl = s.nodes[s.rnd.IntN(len(s.nodes))]
	}
	n, id := o.ctrl, q.id
	s.net.call(&o.proc, &n.proc, adminTimeout, func(answer func(func())) {
		n.submit(q.op(id), adminTimeout, func(out active.Outcome) {
			certain := out.Err == nil || active.IsRefused(out.Err, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER)
			if !certain {
				s.check.tried(id)
			}
			s.check.answeredOp(n, id, out)
			answer(func() {
				if out.Err == nil {
					q.end(q.what.answered(out))
					return
				}
				q.retry(certain, left-1)
			})
		})
	}, func() {
		s.check.tried(id)
		q.retry(false, left-1)
	})
}

// retry tries another node. If the request certainly had no effect, the retry may use a new request id.
func (q *pendingRequest) retry(certain bool, left int) {
	s := q.o.s
	q.o.ctrl = nil
	s.agenda.after(s.between(10*time.Millisecond, 200*time.Millisecond), &q.o.proc, func() {
		if certain && s.rnd.IntN(2) == 0 {
			s.check.finished(q.id)
			q.begin()
		} else {
			s.check.again(q.id)
		}
		q.attempt(left)
	})
}

// opOf makes a request as quorum/rpc does.
func opOf[Req, Resp any](
	s *Sim, decide func(*fsm.Image, *controller.Env, Req) controller.Decision[Resp], req Req, who, kind string,
) func(fsm.UUID) *active.Op {
	return func(id fsm.UUID) *active.Op {
		return s.plant.op(active.NewOp(controller.Idempotent(decide),
			req, &metadatav1.Cause{Principal: who, RequestKind: kind}, id))
	}
}

// codes joins the error codes of a response's items into one string.
func codes[T interface{ GetError() *controllerv1.Error }](items []T) string {
	text := ""
	for _, item := range items {
		text += word(item.GetError().GetCode()) + " "
	}
	return text
}

func word(code controllerv1.ErrorCode) string {
	if code == controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED {
		return "ok"
	}
	return code.String()[len("ERROR_CODE_"):]
}
