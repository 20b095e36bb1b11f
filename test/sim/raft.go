package main

import (
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
)

// raft models the replicated log. It keeps Raft's guarantees: committed entries have one order, and at most one leader
// can commit. It also does everything that Raft is allowed to do. For example, it delays or loses a proposal, commits
// it after returning an error or in a later term, and deposes a leader without notice.
type raft struct {
	s    *Sim
	term uint64
	// leader is the node that can commit, or nil.
	leader *node
	// log holds the committed entries. suffix holds the leader's uncommitted ones.
	log, suffix []*logEntry
	// committing is set during a replication round.
	committing bool
	// electing is set while an election is scheduled.
	electing bool
	// unruly enables delayed and lost proposals. It is off during the final recovery.
	unruly bool
	// trouble is set after a lost proposal. That many of the next proposals are likely to be delayed.
	trouble int
	// handmade are entries that no controller proposed; see maybeForge.
	handmade int
}

// logEntry is one entry of the log.
type logEntry struct {
	term  uint64
	env   *metadatav1.Envelope
	from  *proposal // nil for a forged entry
	forge bool
}

// proposal is an entry on its way from a Core to the log.
type proposal struct {
	active.Propose
	node     *node
	life     uint64
	env      *metadatav1.Envelope
	answered bool
	taken    bool
}

// answer delivers the result to the Core, at most once.
func (p *proposal) answer(a active.Answer) {
	if p.answered || !p.node.up || p.node.life != p.life {
		return
	}
	p.answered = true
	if p.Claim {
		p.node.step(active.ClaimAnswered{ID: p.ID, Answer: a})
	} else {
		p.node.step(active.ProposalAnswered{ID: p.ID, Answer: a})
	}
}

// propose takes an entry from a Core.
func (r *raft) propose(n *node, e active.Propose) {
	env, err := fsm.DecodeEnvelope(e.Entry)
	if err != nil {
		r.s.fail(3, "%s proposed an entry that cannot be decoded: %v", n.name, err)
		return
	}
	r.s.check.proposed(n, e, env)
	p := &proposal{Propose: e, node: n, life: n.life, env: env}
	n.queue = append(n.queue, p)
	r.s.agenda.after(e.Timeout, &n.proc, func() { r.expire(p) })
	r.pump(n, r.s.between(50*time.Microsecond, 500*time.Microsecond))
}

// expire times out a proposal. If Raft never received it, the result says that it is not in the log.
func (r *raft) expire(p *proposal) {
	if p.answered {
		return
	}
	if i := slices.Index(p.node.queue, p); i >= 0 && r.s.rnd.IntN(2) == 0 {
		p.node.queue = slices.Delete(p.node.queue, i, i+1)
		p.answer(active.Answer{Err: active.ErrNotAppended})
		return
	}
	p.answer(active.Answer{Err: active.ErrUnknown}) // it may still be in Raft's queue, or in the log
}

// pump schedules the processing of a node's proposal queue.
func (r *raft) pump(n *node, in time.Duration) {
	if n.pumping {
		return
	}
	n.pumping = true
	r.s.agenda.after(in, &n.proc, func() {
		n.pumping = false
		for len(n.queue) > 0 {
			p := n.queue[0]
			if !r.accept(n, p) {
				r.pump(n, r.s.between(5*time.Millisecond, 200*time.Millisecond))
				return
			}
			n.queue = slices.DeleteFunc(n.queue, func(q *proposal) bool { return q == p })
		}
	})
}

// accept processes one proposal. It returns false to leave the proposal in the queue.
func (r *raft) accept(n *node, p *proposal) bool {
	dice := r.s.rnd.IntN(100)
	if r.leader != n {
		return r.acceptOnNonLeader(n, p, dice)
	}
	if r.unruly {
		late := r.trouble > 0 && !p.Claim && dice >= 40
		r.trouble = max(r.trouble-1, 0)
		switch {
		case dice < 2:
			r.trouble = 3
			p.answer(active.Answer{Err: active.ErrNotAppended})
			return true
		case dice < 3:
			r.trouble = 3
			p.answer(active.Answer{Err: active.ErrUnknown})
			return true // lost, but the proposer cannot know that
		case dice < 6, late:
			r.holdBack(n, p)
			return true
		case dice < 8:
			p.answer(active.Answer{Err: active.ErrUnknown}) // the entry is still appended
		}
	}
	p.taken = true
	r.suffix = append(r.suffix, &logEntry{term: r.term, env: p.env, from: p})
	r.maybeForge(p)
	r.replicate()
	return true
}

// acceptOnNonLeader deals with a proposal to a node that cannot commit.
func (r *raft) acceptOnNonLeader(n *node, p *proposal, dice int) bool {
	switch {
	case n.believes: // deposed without notice: the entry will never commit
		p.taken = true
		n.doomed = append(n.doomed, p)
		return true
	case r.unruly && dice < 30:
		return false // it stays in Raft's queue, and may be appended in a later term
	case r.unruly && dice < 40:
		r.holdBack(n, p)
		return true
	}
	p.answer(active.Answer{Err: active.ErrNotAppended})
	return true
}

// holdBack reports an unknown outcome and queues the entry again after a random delay. Later proposals can overtake it.
func (r *raft) holdBack(n *node, p *proposal) {
	r.s.tracef("raft: holds back entry %d of %s", p.ID, n.name)
	p.answer(active.Answer{Err: active.ErrUnknown})
	upTo := 50 * time.Millisecond
	if r.s.rnd.IntN(3) == 0 {
		upTo = 20 * time.Second
	}
	r.s.agenda.after(r.s.between(time.Millisecond, upTo), &n.proc, func() {
		n.queue = append([]*proposal{p}, n.queue...)
		r.pump(n, 0)
	})
}

// maybeForge sometimes appends an entry that is valid except for its lineage, as if the logs of two restores were mixed
// up.
func (r *raft) maybeForge(p *proposal) {
	if !r.unruly || p.Claim || r.s.rnd.IntN(50) != 0 {
		return
	}
	r.handmade++
	forged := cloneEnvelope(p.env)
	forged.Lineage = fsm.LineageID{Number: 1, UUID: fsm.UUID{0xff}}.Proto()
	forged.FirstMetadataOffset = nil
	first := p.env.GetFirstMetadataOffset() + recordsIn(p.env)
	forged.FirstMetadataOffset = &first
	forged.DigestBefore = nil
	r.suffix = append(r.suffix, &logEntry{term: r.term, env: forged, forge: true})
}

func recordsIn(env *metadatav1.Envelope) (n int64) {
	for _, b := range env.GetBatches() {
		n += int64(len(b.GetRecords()))
	}
	return n
}

// replicate commits the leader's entries after a delay, if the leader reaches a majority.
func (r *raft) replicate() {
	if r.committing || r.leader == nil || len(r.suffix) == 0 {
		return
	}
	r.committing = true
	n, term, count := r.leader, r.term, len(r.suffix)
	delay := r.s.between(r.s.opt.Disk/6, r.s.opt.Disk)
	if r.s.rnd.IntN(50) == 0 {
		delay += r.s.between(0, 300*time.Millisecond) // a slow disk
	}
	r.s.agenda.after(delay, nil, func() {
		r.committing = false
		if r.leader != n || r.term != term {
			r.replicate()
			return
		}
		if !n.up || n.frozen || !r.majorityAround(n) {
			r.s.agenda.after(20*time.Millisecond, nil, r.replicate)
			return
		}
		r.commit(count)
		r.replicate()
	})
}

// commit moves the oldest entries of the suffix into the log.
func (r *raft) commit(count int) {
	count = min(count, len(r.suffix))
	r.log = append(r.log, r.suffix[:count]...)
	r.suffix = append([]*logEntry(nil), r.suffix[count:]...)
	for _, n := range r.s.nodes {
		n.hearOfCommit()
	}
}

// majorityAround reports whether a node can reach a majority, counting itself.
func (r *raft) majorityAround(n *node) bool {
	count := 0
	for _, other := range r.s.nodes {
		if other.up && !other.frozen && r.s.net.reaches(&n.proc, &other.proc) {
			count++
		}
	}
	return 2*count > len(r.s.nodes)
}

// watch schedules an election if the leader is down or has lost its majority.
func (r *raft) watch() {
	l := r.leader
	if (l == nil || !l.up || l.frozen || !r.majorityAround(l)) && !r.electing {
		r.electing = true
		r.s.agenda.after(r.s.between(20*time.Millisecond, 1500*time.Millisecond), nil, func() {
			r.electing = false
			if l := r.leader; l == nil || !l.up || l.frozen || !r.majorityAround(l) {
				r.elect(nil)
			}
		})
	}
	r.s.agenda.after(100*time.Millisecond, nil, r.watch)
}

// elect chooses a leader that reaches a majority. It prefers wanted.
func (r *raft) elect(wanted *node) {
	var able []*node
	for _, n := range r.s.nodes {
		if n.up && !n.frozen && r.majorityAround(n) {
			able = append(able, n)
		}
	}
	if len(able) == 0 {
		r.depose(nil)
		return
	}
	next := able[r.s.rnd.IntN(len(able))]
	if wanted != nil && slices.Contains(able, wanted) {
		next = wanted
	}
	r.depose(next)
	r.leader = next
	r.s.tracef("raft: %s leads in term %d", next.name, r.term)
	next.believes = true
	next.hint(true, r.term, r.s.between(0, 30*time.Millisecond))
}

// depose ends the term. Uncommitted entries survive if the next leader has them. A re-elected leader has all of them.
func (r *raft) depose(next *node) {
	old := r.leader
	r.leader = nil
	r.term += 1 + r.s.rnd.Uint64N(2)
	if old == nil {
		return
	}
	survivors := len(r.suffix)
	if next != old {
		survivors = r.s.rnd.IntN(len(r.suffix) + 1)
	}
	lost := r.suffix
	r.commit(survivors)
	r.suffix = nil
	for _, e := range lost { // all pending proposals fail with "leadership lost"
		if e.from != nil {
			p := e.from
			r.s.agenda.after(r.s.between(0, 600*time.Millisecond), &p.node.proc, func() { p.answer(active.Answer{Err: active.ErrUnknown}) })
		}
	}
	old.stepDown(r.term, next == old)
}
