package state

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// decisions orders the membership changes of a KIP-848 group. At most one is being written, because two heartbeats must
// not both find a partition free (I30). The calls that arrive meanwhile are then decided together.
type decisions struct {
	// deciding is set while a write changes the members or the type of the group. draft has decided that write, and is
	// nil if the write deletes the group.
	deciding bool
	draft    *consumer.Draft
	// decided holds the calls that the write answers. waiting holds those that have arrived since, in order. Invariant:
	// both are empty unless deciding is set.
	decided, waiting []heldCall
	// resolving is set while a job resolves a regular expression. resolved is a finished job that waits for a draft.
	resolving bool
	resolved  *consumer.Job
}

// heldCall is a call that waits for a write.
type heldCall struct {
	*machine.Call
	// bytes is what the budget has recorded for the call.
	bytes int
	// response is set once the call is decided.
	response kmsg.Response
}

// orderedBy returns the group that must decide a classic request in order with its other membership changes, or nil.
func (s *Groups) orderedBy(request kmsg.Request) *group {
	var id string
	var ifConsumer, ifDeciding bool
	switch req := request.(type) {
	case *kmsg.JoinGroupRequest:
		id, ifConsumer, ifDeciding = req.Group, true, true
	case *kmsg.LeaveGroupRequest:
		id, ifConsumer, ifDeciding = req.Group, true, true
	case *kmsg.SyncGroupRequest:
		id, ifConsumer = req.Group, true
	case *kmsg.HeartbeatRequest:
		id, ifConsumer = req.Group, true
	case *kmsg.DeleteGroupsRequest:
		id, ifDeciding = req.Groups[0], true
	}
	if g := s.groups[id]; g != nil && (ifConsumer && g.consumer != nil || ifDeciding && g.deciding) {
		return g
	}
	return nil
}

// consumerHeartbeat handles ConsumerGroupHeartbeat.
func (s *Groups) consumerHeartbeat(c *machine.Call, req *consumer.Heartbeat) {
	if refusal := req.Check(&s.limits.Consumer); refusal != nil {
		s.reply(c, req.Refuse(refusal))
		return
	}
	s.submit(s.group(req.Group), c)
}

// submit decides a call now, or after the group's write in flight.
func (s *Groups) submit(g *group, c *machine.Call) {
	switch req := c.Request.(type) { // see machine.Call.Request
	case *kmsg.JoinGroupRequest:
		if refusal := s.checkJoinFields(req); refusal != nil {
			s.refuse(c, refusal)
			return
		}
		req.Protocols, req.Reason, req.UnknownTags = protocolsOf(req), nil, kmsg.Tags{}
	case *kmsg.SyncGroupRequest:
		req.GroupAssignment, req.UnknownTags = nil, kmsg.Tags{}
	}
	if g.consumer != nil && g.draft != nil {
		if resp, job := g.consumer.Probe(s.env(), g.draft, c); resp != nil {
			s.reply(c, resp)
			s.startJob(g, job)
			return
		}
	}
	held := heldCall{Call: c}
	if g.deciding {
		if held.bytes = callBytes(c); !s.budget.Allows(g.owner(c.Host), held.bytes) {
			s.refuse(c, kerr.CoordinatorNotAvailable)
			return
		}
		s.budget.Add(g.owner(c.Host), held.bytes)
	}
	g.waiting = append(g.waiting, held)
	s.advance(g)
}

// callBytes estimates the memory of a waiting call, and of the member that it may add.
func callBytes(c *machine.Call) int {
	size := consumer.MemberOverhead + len(c.ClientID)
	switch req := c.Request.(type) {
	case *consumer.Heartbeat:
		size += len(req.Group) + len(req.MemberID) + len(text(req.InstanceID)) +
			len(text(req.RackID)) + len(text(req.SubscribedTopicRegex))
		for _, name := range req.SubscribedTopicNames {
			size += protocolOverhead + len(name)
		}
	case *kmsg.JoinGroupRequest:
		size += len(req.Group) + len(req.MemberID) + protocolBytes(req.Protocols)
	}
	return size
}

// release returns the memory of held calls to the budget.
func (s *Groups) release(g *group, calls ...heldCall) {
	for _, c := range calls {
		if c.bytes > 0 {
			s.budget.Add(g.owner(c.Host), -c.bytes)
		}
	}
}

// takeWaiting removes and returns the group's first waiting call.
func (s *Groups) takeWaiting(g *group) *machine.Call {
	first := g.waiting[0]
	g.waiting[0] = heldCall{}
	g.waiting = g.waiting[1:]
	s.release(g, first)
	return first.Call
}

// forgetWaiting drops a call whose client has stopped waiting. Deciding it later could add a member that no client
// knows.
func (s *Groups) forgetWaiting(c *machine.Call) {
	g := s.orderedBy(c.Request)
	if req, ok := c.Request.(*consumer.Heartbeat); ok {
		g = s.groups[req.Group]
	}
	if g == nil {
		return
	}
	if i := slices.IndexFunc(g.waiting, func(held heldCall) bool { return held.Call == c }); i >= 0 {
		s.release(g, g.waiting[i])
		g.waiting = slices.Delete(g.waiting, i, i+1)
	}
	if i := len(g.decided) - 1; i >= 0 && g.decided[i].Call == c && g.decided[i].response == nil {
		g.decided[i].response = Refuse(c.Request, kerr.CoordinatorNotAvailable) // so it is not decided again
	}
}

// advance decides the group's waiting calls and expired members, until none is left or a write begins.
func (s *Groups) advance(g *group) {
	for !g.deciding {
		switch {
		case len(g.waiting) > 0 && !g.needsDraft(g.waiting[0].Request):
			s.dispatch(s.takeWaiting(g))
		case len(g.waiting) > 0 && g.consumer == nil:
			s.upgrade(g, s.takeWaiting(g))
		case g.consumer != nil && (len(g.waiting) > 0 || g.resolved != nil || g.isDue(s.now)):
			s.decide(g)
		default:
			g.resolved = nil
			if at, ok := g.nextDeadline(); ok {
				s.arm(g, at)
			}
			s.dropIfUnused(g)
			return
		}
	}
}

// needsDraft reports whether package consumer decides a waiting request.
func (g *group) needsDraft(req kmsg.Request) bool {
	switch req.(type) {
	case *consumer.Heartbeat:
		return true
	case *kmsg.DeleteGroupsRequest:
		return false
	default:
		return g.consumer != nil
	}
}

// decide puts as many waiting calls as possible into one draft.
func (s *Groups) decide(g *group) {
	d := g.consumer.Draft(s.env())
	if g.resolved != nil {
		d.Resolve(g.resolved)
		g.resolved = nil
	}
	for len(g.waiting) > 0 && g.needsDraft(g.waiting[0].Request) && !d.IsFull() {
		join, isJoin := g.waiting[0].Request.(*kmsg.JoinGroupRequest)
		switch {
		case !isJoin || !g.consumer.IsEmpty():
			c := s.takeWaiting(g)
			g.decided = append(g.decided, heldCall{Call: c, response: d.Handle(c)})
		case join.MemberID != "":
			g.decided = append(g.decided, heldCall{Call: s.takeWaiting(g), response: Refuse(join, kerr.UnknownMemberID)})
		default:
			d.Downgrade() // an empty group changes its type, and then gets the call
			g.decided = append(g.decided, heldCall{Call: s.takeWaiting(g)})
		}
	}
	if len(g.waiting) == 0 {
		d.Expire()
	}
	records := d.Close()
	if classic := d.Classic(); classic != nil {
		records = append(records, groupRecord(g.id, classic))
	}
	s.writeDraft(g, d, records)
}

// writeDraft writes the records of a closed draft, and then answers the decided calls.
func (s *Groups) writeDraft(g *group, d *consumer.Draft, records []machine.Record) {
	s.startJob(g, d.Job())
	if len(records) == 0 {
		d.Done(s.env(), g.consumer)
		s.answerDecided(g, nil)
		return
	}
	for i, c := range g.decided {
		g.decided[i].bytes = callBytes(c.Call)
		s.budget.Add(g.owner(c.Host), g.decided[i].bytes)
	}
	g.deciding, g.draft = true, d
	s.write(g, records, func(refusal *kerr.Error) {
		s.settle(g, d.Classic())
		if refusal == nil {
			d.Done(s.env(), g.consumer)
		}
		s.answerDecided(g, writeError(refusal))
		s.endDecision(g)
	})
}

// answerDecided sends the responses of the decided calls, or the error of their write. A call without a response is
// decided again, before all others.
func (s *Groups) answerDecided(g *group, refusal *kerr.Error) {
	decided := g.decided
	g.decided = nil
	s.release(g, decided...)
	for _, c := range decided {
		switch {
		case refusal != nil:
			s.refuse(c.Call, refusal)
		case c.response != nil:
			s.reply(c.Call, c.response)
		default:
			g.waiting = slices.Insert(g.waiting, 0, heldCall{Call: c.Call})
		}
	}
}

func (s *Groups) endDecision(g *group) {
	g.deciding, g.draft = false, nil
	s.advance(g)
}
