package active

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

var (
	simSeed  = flag.Uint64("active.seed", 0, "run only this seed of the simulation")
	simSeeds = flag.Int("active.seeds", 60, "number of seeds of the simulation")
)

// TestSimulation runs three Cores on a hostile model of Raft. The model rejects, loses and delays proposals, commits
// them after reporting an error or in a later term, reports an applied entry late or as timed out, deposes leaders
// with or without a hint, and installs snapshots. Each run is determined by its seed. The test checks that:
//
//   - A successful write is in the log at the returned offset, and was applied locally before the response (I4).
//   - A request that is reported as not applied never appears in the log (I21).
//   - A read sees every write that was acknowledged before it was submitted.
//   - All nodes end with the same image (I1).
func TestSimulation(t *testing.T) {
	if *simSeed != 0 {
		simulate(t, *simSeed)
		return
	}
	acked := 0
	for seed := range uint64(*simSeeds) {
		acked += simulate(t, seed+1)
		if t.Failed() {
			t.Fatalf("run again with -active.seed=%d", seed+1)
		}
	}
	if acked < 20**simSeeds {
		t.Fatalf("%d keys were acknowledged in %d runs: too few to prove anything", acked, *simSeeds)
	}
}

// sim is one run.
type sim struct {
	t      *testing.T
	rnd    *rand.Rand
	now    time.Time
	nodes  []*simNode
	leader int
	// cut is the node that serves clients but is isolated from its peers, or -1.
	cut  int
	term uint64
	log  []*simEntry
	ops  []*simOp
	// acked holds the keys of acknowledged writes.
	acked []string
	next  int
	// healed is set once the faults have stopped.
	healed bool
}

// simEntry is a committed entry.
type simEntry struct {
	term   uint64
	env    *metadatav1.Envelope
	origin *simProposal
}

// simProposal is an entry that a Core has proposed.
type simProposal struct {
	Propose
	node     *simNode
	answered bool
}

// simOp is a request and its outcome.
type simOp struct {
	op      *Op
	keys    []string
	barrier bool
	asks    string   // the key to read; it was acknowledged before the request
	before  []string // acked before it was submitted
	out     *Outcome
}

type simNode struct {
	s       *sim
	id      int
	core    *Core
	img     *fsm.Image
	applied int
	// queue holds proposals that Raft has not processed yet. hints holds undelivered leadership hints.
	queue []*simProposal
	hints []LeadershipHint
	// verified holds results of heartbeat rounds that the Core has not received yet.
	verified []LeaderVerified
	// late holds the results of applied proposals that the Core has not received yet.
	late []lateResult
}

// lateResult is a result on its way to the Core. The Loop passes each one on its own goroutine, so in any order.
type lateResult struct {
	proposal *simProposal
	answer   Answer
}

// simulate makes one run and returns the number of keys whose writing was acknowledged.
func simulate(t *testing.T, seed uint64) int {
	s := &sim{t: t, rnd: rand.New(rand.NewPCG(seed, 99)), now: time.UnixMilli(1_700_000_000_000), leader: -1, cut: -1}
	depth := 1 + s.rnd.IntN(4)
	for i := range 3 {
		s.nodes = append(s.nodes, s.newNode(i, depth))
	}
	for range 1500 {
		s.act()
		if t.Failed() {
			return 0
		}
	}
	s.heal()
	s.check()
	return len(s.acked)
}

func (s *sim) newNode(i, depth int) *simNode {
	n := &simNode{s: s, id: i, img: genesis(s.t)}
	n.core = NewCore(Config{
		NodeID: int32(101 + i), DirectoryID: fsm.UUID{byte(i + 1)}, IncarnationID: fsm.UUID{byte(i + 1), 1}, Depth: depth,
		Image: func() *fsm.Image { return n.img },
		Env: func() *controller.Env {
			return &controller.Env{Now: s.now, Rand: s.rnd, Limits: controller.DefaultLimits()}
		},
	})
	if i != 1 { // one node always uses the fallback
		withVerification(&n.core.cfg)
	}
	n.core.entryBytes = 300 // a few batches, so that requests span entries
	return n
}

// act does one random thing.
func (s *sim) act() {
	n := s.nodes[s.rnd.IntN(len(s.nodes))]
	p := s.rnd.IntN(100)
	if len(n.verified) > 0 && s.rnd.IntN(3) == 0 {
		result := n.verified[0]
		n.verified = n.verified[1:]
		n.step(result)
	}
	if len(n.late) > 0 && s.rnd.IntN(6) == 0 {
		n.deliverLate()
	}
	if n.id == s.cut && p >= 25 && p < 91 {
		return
	}
	switch {
	case p < 25:
		if s.leader >= 0 && s.rnd.IntN(3) > 0 {
			n = s.nodes[s.leader]
		}
		s.submit(n)
	case p < 50:
		n.handOver()
	case p < 80:
		n.applyNext()
	case p < 82:
		s.elect()
	case p < 90:
		n.hear()
	case p < 91:
		n.restore()
	case p < 93:
		s.expire()
	default:
		s.now = s.now.Add(time.Duration(s.rnd.IntN(50)) * time.Millisecond)
		if at := n.core.NextTick(); !at.IsZero() && !s.now.Before(at) {
			n.step(Tick{})
		}
	}
}

// submit sends up to three random requests to a node: writes, reads or barriers.
func (s *sim) submit(n *simNode) {
	var events []Event
	for range 1 + s.rnd.IntN(3) {
		o := &simOp{before: slices.Clone(s.acked)}
		kind := s.rnd.IntN(10)
		if n.id == s.cut {
			kind = 1 // only reads, because a write would block the isolated node
		}
		switch kind {
		case 0:
			o.op, o.barrier = NewBarrier(), true
		case 1, 2:
			if len(s.acked) == 0 {
				continue
			}
			o.asks = s.acked[len(s.acked)-1-s.rnd.IntN(min(3, len(s.acked)))]
			o.op = getOp(o.asks)
		case 3:
			o.keys = []string{s.key(), s.key(), s.key(), s.key(), s.key()}
			o.op = NewOp(putMany, o.keys, nil, fsm.UUID{})
		default:
			o.keys = []string{s.key()}
			o.op = NewOp(put, o.keys[0], nil, fsm.UUID{})
		}
		s.ops = append(s.ops, o)
		events = append(events, Submitted{o.op})
	}
	n.step(events...)
}

func (s *sim) key() string {
	s.next++
	return fmt.Sprintf("k%d", s.next)
}

// elect starts a new term with a random leader, or without one. The old leader does not always get a hint.
func (s *sim) elect() {
	s.term++
	old := s.leader
	s.leader = s.rnd.IntN(len(s.nodes)+1) - 1
	if s.cut = -1; s.leader != old && s.rnd.IntN(2) == 0 {
		s.cut = old
	}
	if old >= 0 && s.rnd.IntN(3) > 0 {
		s.nodes[old].hints = append(s.nodes[old].hints, LeadershipHint{Term: s.term})
	}
	if s.leader >= 0 {
		n := s.nodes[s.leader]
		n.hints = append(n.hints, LeadershipHint{Leading: true, Term: s.term})
	}
}

// expire makes a random request time out.
func (s *sim) expire() {
	if len(s.ops) == 0 {
		return
	}
	o := s.ops[s.rnd.IntN(len(s.ops))]
	if o.out != nil {
		return
	}
	if o.op.withdraw() {
		o.out = &Outcome{Err: refuse(controllerv1.ErrorCode_ERROR_CODE_OVERLOADED, "withdrawn")}
	} else {
		o.out = &Outcome{Err: unknownOutcome(o.op.kind, "deadline")}
	}
	for _, n := range s.nodes {
		n.step(OpDeadline{o.op})
	}
}

func (n *simNode) step(events ...Event) {
	for _, e := range n.core.Step(n.s.now, events...) {
		switch e := e.(type) {
		case Propose:
			n.queue = append(n.queue, &simProposal{Propose: e, node: n})
		case VerifyLeader:
			result := LeaderVerified{ID: e.ID}
			if e.Term != n.s.term || n.s.rnd.IntN(10) == 0 {
				result.Err = errors.New("no majority")
			}
			n.verified = append(n.verified, result)
		case Respond:
			n.recordResponse(e)
		case Halt:
			n.s.t.Errorf("halted: %v", e.Err)
		}
	}
}

// recordResponse records a response and checks it against the node's image.
func (n *simNode) recordResponse(e Respond) {
	i := slices.IndexFunc(n.s.ops, func(o *simOp) bool { return o.op == e.Op })
	o := n.s.ops[i]
	if o.out != nil {
		return // the caller has timed out
	}
	o.out = &e.Outcome
	if e.Outcome.Err != nil {
		return
	}
	if o.asks != "" && e.Outcome.Reply != true {
		n.s.t.Errorf("node %d answers that %s is not there, which was acknowledged before", n.id, o.asks)
	}
	img := n.img
	if o.barrier {
		img = e.Outcome.Image
	}
	for _, key := range slices.Concat(o.keys, o.before) {
		if _, ok := img.ConfigValue(brokerDefaults, key); !ok && (o.barrier || slices.Contains(o.keys, key)) {
			n.s.t.Errorf("node %d answered success, and its image misses %s", n.id, key)
		}
	}
	n.s.acked = append(n.s.acked, o.keys...)
}

// handOver lets the Raft model process the node's oldest proposal.
func (n *simNode) handOver() {
	if len(n.queue) == 0 {
		return
	}
	p, s := n.queue[0], n.s
	leads := s.leader == n.id
	switch r := s.rnd.IntN(20); {
	case !leads && r < 10:
		return // stays in Raft's queue, and may be taken in a later term
	case !leads && r < 15, leads && r == 0:
		n.queue = n.queue[1:]
		n.answer(p, Answer{Err: ErrNotAppended})
	case !leads, leads && r == 1:
		n.queue = n.queue[1:]
		n.answer(p, Answer{Err: ErrUnknown}) // lost, but the Core cannot know that
	case r == 2:
		n.answer(p, Answer{Err: ErrUnknown}) // stays queued and may still be committed
	default:
		n.queue = n.queue[1:]
		env, err := fsm.DecodeEnvelope(p.Entry)
		if err != nil {
			s.t.Fatal(err)
		}
		s.log = append(s.log, &simEntry{term: s.term, env: env, origin: p})
	}
}

func (n *simNode) answer(p *simProposal, a Answer) {
	if p.answered {
		return
	}
	p.answered = true
	if p.Claim {
		n.step(ClaimAnswered{ID: p.ID, Answer: a})
	} else {
		n.step(ProposalAnswered{ID: p.ID, Answer: a})
	}
}

// fold applies the next committed entry to the node's image.
func (n *simNode) fold() (*simEntry, fsm.Result) {
	e := n.s.log[n.applied]
	n.applied++
	res := fsm.Apply(n.img, fsm.Entry{Envelope: e.env, ControllerEpoch: n.img.EpochBase() + int64(e.term)})
	if res.Outcome == fsm.Broken || res.Alarm != nil {
		n.s.t.Errorf("entry does not fold: %v, %v", res.Err, res.Alarm)
	}
	n.img = res.Image
	return e, res
}

func (n *simNode) applyNext() {
	if n.applied == len(n.s.log) {
		return
	}
	e, res := n.fold()
	n.step(NewObserved(res, e.env))
	if e.origin.node != n {
		return
	}
	switch r := n.s.rnd.IntN(10); {
	case n.s.healed || r > 2:
		n.answer(e.origin, Answer{Result: res})
	case r == 0: // the process was paused, and the proposal's timer fires before its result is read
		n.late = append(n.late, lateResult{e.origin, Answer{Err: ErrUnknown}})
	default:
		n.late = append(n.late, lateResult{e.origin, Answer{Result: res}})
	}
}

// deliverLate passes a random one of the late results to the Core.
func (n *simNode) deliverLate() {
	i := n.s.rnd.IntN(len(n.late))
	result := n.late[i]
	n.late = slices.Delete(n.late, i, i+1)
	n.answer(result.proposal, result.answer)
}

// hear delivers the next leadership hint to the node.
func (n *simNode) hear() {
	if len(n.hints) == 0 {
		return
	}
	h := n.hints[0]
	n.hints = n.hints[1:]
	n.step(h)
}

// restore replaces the image by a later one, without showing the entries between.
func (n *simNode) restore() {
	if n.s.leader == n.id {
		return
	}
	var skipped []*simProposal
	for n.applied < len(n.s.log) {
		if e, _ := n.fold(); e.origin.node == n {
			skipped = append(skipped, e.origin)
		}
	}
	n.step(Restored{})
	for _, p := range skipped {
		n.answer(p, Answer{Err: ErrUnknown})
	}
}

// heal stops the faults and lets all requests complete.
func (s *sim) heal() {
	s.term++
	s.leader, s.healed = 0, true
	for _, n := range s.nodes {
		for len(n.late) > 0 {
			n.deliverLate()
		}
		n.hints = nil
		n.step(LeadershipHint{Term: s.term})
		for len(n.queue) > 0 {
			p := n.queue[0]
			n.queue = n.queue[1:]
			n.answer(p, Answer{Err: ErrNotAppended})
		}
	}
	s.term++
	n := s.nodes[0]
	n.step(LeadershipHint{Leading: true, Term: s.term})
	for range 200 {
		for len(n.queue) > 0 {
			p := n.queue[0]
			n.queue = n.queue[1:]
			env, err := fsm.DecodeEnvelope(p.Entry)
			if err != nil {
				s.t.Fatal(err)
			}
			s.log = append(s.log, &simEntry{term: s.term, env: env, origin: p})
		}
		for _, each := range s.nodes {
			for each.applied < len(s.log) {
				each.applyNext()
			}
		}
	}
}
