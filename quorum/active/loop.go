package active

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// answerGrace is how long the loop waits beyond an entry's timeout. It keeps requests from hanging if the Log breaks
// its promise to respond in time.
const answerGrace = time.Second

// Loop drives a Core. Its methods may be called from any goroutine, before, during and after Run.
type Loop struct {
	cfg      Config
	sessions *Sessions
	box      mailbox

	// core is owned by the goroutine of Run.
	core *Core

	// ownClaim is the offset of the last claim that was opened here, -1 before the first.
	ownClaim atomic.Int64
	active   atomic.Bool
	status   atomic.Pointer[Status]

	// mu guards changed.
	mu sync.Mutex
	// changed is closed, and replaced, when active changes.
	changed chan struct{}
}

// New makes a Loop that does not run yet.
func New(cfg Config) *Loop {
	cfg = cfg.withDefaults()
	l := &Loop{
		cfg:     cfg,
		box:     mailbox{wake: make(chan struct{}, 1)},
		core:    NewCore(cfg),
		changed: make(chan struct{}),
	}
	l.sessions = newSessions(func() time.Time { return cfg.Env().Now }, l.box.signal)
	l.ownClaim.Store(-1)
	l.status.Store(&Status{})
	return l
}

// Run processes events until ctx is done, and then returns nil. It returns ErrBroken if a committed entry fails to
// fold. In both cases all pending requests are failed. Run must be called only once.
func (l *Loop) Run(ctx context.Context) error {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		l.arm(timer)
		select {
		case <-ctx.Done():
			l.stop()
			return nil
		case <-l.box.wake:
		case <-timer.C:
		}
		if err := l.step(ctx, l.box.drain()); err != nil {
			l.stop()
			return err
		}
	}
}

// arm sets the timer to the next tick.
func (l *Loop) arm(timer *time.Timer) {
	wait := time.Hour
	if at := l.core.NextTick(); !at.IsZero() {
		wait = max(at.Sub(l.cfg.Env().Now), 0)
	}
	timer.Reset(wait)
}

// step runs the Core once and carries out its effects. It reads the clock before it drains the heartbeats. In the other
// order, a pause between the two would make live brokers look expired.
func (l *Loop) step(ctx context.Context, events []Event) error {
	now := l.cfg.Env().Now
	// A tick that is due joins any step, so that the Core notices a pause of this process before it decides anything.
	if at := l.core.NextTick(); !at.IsZero() && !now.Before(at) {
		events = append(events, Tick{})
	}
	contacts, closings := l.sessions.drain()
	if len(contacts) > 0 {
		events = append([]Event{Contacts{contacts}}, events...)
	}
	if len(closings) > 0 {
		events = append(events, Disconnects{closings})
	}
	effects := l.core.Step(now, events...)
	l.publish()
	var err error
	for _, e := range effects {
		switch e := e.(type) {
		case Propose:
			l.propose(ctx, e)
		case VerifyLeader:
			go func() { l.box.post(LeaderVerified{ID: e.ID, Err: l.cfg.VerifyLeader(ctx, e.Term)}) }()
		case Respond:
			e.Op.Deliver(e.Outcome)
		case Probe:
			l.probe(ctx, e)
		case PlanBalance:
			go func() { l.box.post(e.Run()) }()
		case LogLine:
			l.cfg.Logger.Log(e.Level, e.Message, e.Args...)
		case Halt:
			err = e.Err
		}
	}
	return err
}

// publish exposes the Core's state. It runs before the effects, because Observe needs ownClaim by the time the first
// entry of a claim is applied.
func (l *Loop) publish() {
	s := l.core.Status()
	l.status.Store(&s)
	l.box.setQueued(l.core.QueueLen())
	if s.Phase == Open {
		l.ownClaim.Store(s.ClaimOffset)
	}
	l.setActive(s.Active)
}

func (l *Loop) setActive(active bool) {
	if l.active.Swap(active) == active {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.changed)
	l.changed = make(chan struct{})
}

// propose submits an entry to the log. Each entry has its own waiting goroutine, so that the result of a new claim is
// not delayed by a hanging entry of the previous one.
func (l *Loop) propose(ctx context.Context, p Propose) {
	answers := l.cfg.Log.Propose(p.Entry, p.Timeout)
	go func() {
		answer := awaitAnswer(ctx, answers, p.Timeout+answerGrace)
		if p.Claim {
			l.box.post(ClaimAnswered{ID: p.ID, Answer: answer})
		} else {
			l.box.post(ProposalAnswered{ID: p.ID, Answer: answer})
		}
	}()
}

// awaitAnswer returns the Log's answer, or ErrUnknown after timeout or when ctx is done.
func awaitAnswer(ctx context.Context, answers <-chan Answer, timeout time.Duration) Answer {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case a := <-answers:
		return a
	case <-timer.C:
	case <-ctx.Done():
	}
	return Answer{Err: ErrUnknown}
}

// stop fails all pending requests and rejects new ones.
func (l *Loop) stop() {
	for _, ev := range l.box.close() {
		if s, ok := ev.(Submitted); ok {
			s.Op.Deliver(Outcome{Err: stopping(s.Op)})
		}
	}
	for _, e := range l.core.Shutdown() {
		if s, ok := e.(Respond); ok {
			s.Op.Deliver(s.Outcome)
		}
	}
	l.publish()
}

func stopping(op *Op) error { return notDone(op.kind, "this node is stopping") }

// submit queues a request, unless the queue is full or the loop has stopped.
func (l *Loop) submit(op *Op) error {
	err := l.box.submit(op)
	switch {
	case errors.Is(err, errFull):
		return refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED,
			"%s was not applied: the controller's queue is full (at most %d requests); retry later", op.kind, MaxQueuedOps)
	case errors.Is(err, errClosed):
		return stopping(op)
	}
	return nil
}

// Leadership passes a [LeadershipHint] to the loop. It never blocks.
func (l *Loop) Leadership(leading bool, term uint64) {
	l.box.post(LeadershipHint{Leading: leading, Term: term})
}

// Observe passes the result of a committed entry to the loop. The state machine must call it for every applied or
// dropped entry, in log order, before it completes the entry's proposal. It never blocks.
//
// The order matters. If a claim were observed before an earlier entry that took effect, onObserved would report that
// entry as not applied.
func (l *Loop) Observe(res fsm.Result, env *metadatav1.Envelope) {
	if res.Outcome == fsm.Broken {
		return // reported through the proposal's Answer
	}
	if ChangesBrokers(res) {
		l.box.brokersChanged()
	}
	o := NewObserved(res, env)
	if o.Claim || o.ClaimOffset == l.ownClaim.Load() {
		l.box.post(o)
	}
}

// Restored notifies the loop that a snapshot replaced this node's image. It never blocks.
func (l *Loop) Restored() { l.box.post(Restored{}) }

// Active reports whether this node is the active controller.
func (l *Loop) Active() bool { return l.active.Load() }

// Changed returns a channel that is closed when Active changes.
func (l *Loop) Changed() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.changed
}

// Status returns the state of the Core after its latest step.
func (l *Loop) Status() Status { return *l.status.Load() }

// Sessions returns the place where RPC handlers record broker heartbeats.
func (l *Loop) Sessions() *Sessions { return l.sessions }

// SessionTimeout returns this node's broker.session.timeout.ms.
func (l *Loop) SessionTimeout() time.Duration { return l.cfg.SessionTimeout }

// probe dials a broker in a new goroutine. The Core limits the number of concurrent probes.
func (l *Loop) probe(ctx context.Context, p Probe) {
	if l.cfg.Dial == nil {
		l.box.post(ProbeAnswered{ID: p.ID, BrokerID: p.BrokerID, Result: controller.ProbeFailed})
		return
	}
	go func() {
		ctx, cancel := context.WithTimeout(ctx, p.Timeout)
		defer cancel()
		remote := ""
		conn, err := l.cfg.Dial(ctx, p.Address)
		if err == nil {
			remote = conn.RemoteAddr().String()
			_ = conn.Close() // nothing was sent, so nothing can be lost
		}
		l.box.post(ProbeAnswered{ID: p.ID, BrokerID: p.BrokerID, Result: probeResult(err), Remote: remote})
	}()
}

// probeResult classifies the error of a dial. Only ECONNREFUSED shows that the process is gone. A timeout can also mean
// a slow network.
func probeResult(err error) controller.ProbeResult {
	var timeout net.Error
	switch {
	case err == nil:
		return controller.ProbeAccepted
	case errors.Is(err, syscall.ECONNREFUSED):
		return controller.ProbeRefused
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded),
		errors.As(err, &timeout) && timeout.Timeout():
		return controller.ProbeTimedOut
	}
	return controller.ProbeFailed
}

// ChangesBrokers reports whether an entry changed a broker that is or was unfenced. If so, the Core needs a
// BrokersChanged event.
func ChangesBrokers(res fsm.Result) bool {
	if res.Delta == nil {
		return false
	}
	for _, b := range res.Delta.Brokers {
		if b.New != nil && !b.New.Fenced || b.Old != nil && !b.Old.Fenced {
			return true
		}
	}
	return false
}
