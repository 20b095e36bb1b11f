package state

import (
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Call is a request to one group, and who made it.
type Call struct {
	// Request of one of the types that [Groups.Ask] knows. When a JoinGroup or SyncGroup has to wait, its
	// large fields are cleared, so that it does not keep the request frame in memory.
	Request kmsg.Request
	// ClientID of the client, and Host that it connects from.
	ClientID, Host string
	// Answer has room for one: the owner of the groups sends the reply there.
	Answer chan kmsg.Response
	// Accepted, if not nil, runs on the caller's goroutine once the coordinator has received the call.
	Accepted func()
}

// Reply is the answer to a call, perhaps to one that was made long ago.
type Reply struct {
	To       *Call
	Response kmsg.Response
}

// Effects are what the owner of the groups has to do.
type Effects struct {
	// Replies to send.
	Replies []Reply
	// Writes to append to the log, in this order. Each is given back to [Groups.Settle].
	Writes []*Write
}

// Write is a list of records that go into the log together.
type Write struct {
	Records []Record
	// done is told what became of them, after they were folded.
	done func(refusal *kerr.Error)
}

// Groups are the groups of one partition of __consumer_offsets. They are owned by one goroutine.
type Groups struct {
	limits Limits
	budget Budget
	random *rand.Rand
	groups map[string]*group
	alarms alarms
	// offsets counts the committed offsets of all groups.
	offsets int
	// cleanup is when committed offsets are next looked at for their age.
	cleanup time.Time

	// now and out are of the event that is being handled.
	now time.Time
	out Effects
}

// New returns the state of a partition without records. Member ids are drawn from dice.
func New(limits Limits, budget Budget, random *rand.Rand) *Groups {
	return &Groups{limits: limits, budget: budget, random: random, groups: map[string]*group{}}
}

// Size is how many groups and committed offsets there are.
func (s *Groups) Size() (groups, offsets int) { return len(s.groups), s.offsets }

// Handle handles a request: JoinGroup, SyncGroup, Heartbeat, LeaveGroup, OffsetCommit, OffsetFetch from version 8 on, DescribeGroups,
// DeleteGroups, OffsetDelete, each for one group, or ListGroups.
func (s *Groups) Handle(now time.Time, c *Call) Effects {
	s.now = now
	switch req := c.Request.(type) {
	case *kmsg.JoinGroupRequest:
		s.join(c, req)
		s.account(s.groups[req.Group])
	case *kmsg.SyncGroupRequest:
		s.sync(c, req)
	case *kmsg.HeartbeatRequest:
		s.heartbeat(c, req)
	case *kmsg.LeaveGroupRequest:
		s.leave(c, req)
		s.account(s.groups[req.Group])
	case *kmsg.OffsetCommitRequest:
		s.commit(c, req)
	case *kmsg.OffsetFetchRequest:
		s.fetch(c, req)
	case *kmsg.OffsetDeleteRequest:
		s.deleteOffsets(c, req)
	case *kmsg.DescribeGroupsRequest:
		s.describe(c, req)
	case *kmsg.ListGroupsRequest:
		s.list(c, req)
	case *kmsg.DeleteGroupsRequest:
		s.delete(c, req)
	default:
		s.refuse(c, kerr.InvalidRequest)
	}
	return s.effects()
}

// Outcome is what became of a write.
type Outcome struct {
	// InLog says that the records are in the log for good.
	InLog bool
	// Refusal is what those who wait for the write are told; nil if all is well. It may be set beside InLog.
	Refusal *kerr.Error
}

// CompleteWrite says what became of a write. Those that are in the log are settled in its order.
func (s *Groups) CompleteWrite(now time.Time, w *Write, o Outcome) Effects {
	s.now = now
	if o.InLog {
		for _, r := range w.Records {
			s.fold(r)
		}
	}
	w.done(o.Refusal)
	return s.effects()
}

// Next is when [Groups.Tick] has something to do.
func (s *Groups) Next() time.Time {
	if next, ok := s.alarms.first(); ok && next.Before(s.cleanup) {
		return next
	}
	return s.cleanup
}

// Tick does what is due.
func (s *Groups) Tick(now time.Time) Effects {
	s.now = now
	for {
		g := s.alarms.due(now)
		if g == nil {
			break
		}
		s.handleTimeouts(g)
		s.account(g)
		if at, ok := g.nextDeadline(); ok {
			s.alarms.set(g, at)
		}
		s.dropIfUnused(g)
	}
	if !now.Before(s.cleanup) {
		s.cleanup = now.Add(s.limits.CleanupInterval)
		s.expireOffsets()
	}
	return s.effects()
}

// effects gives away what the event led to.
func (s *Groups) effects() Effects {
	out := s.out
	s.out = Effects{}
	return out
}

func (s *Groups) reply(c *Call, resp kmsg.Response) {
	s.out.Replies = append(s.out.Replies, Reply{To: c, Response: resp})
}

func (s *Groups) refuse(c *Call, refusal *kerr.Error) { s.reply(c, Refuse(c.Request, refusal)) }

// write has records of a group written. settled runs when it is known what became of them.
func (s *Groups) write(g *group, records []Record, done func(refusal *kerr.Error)) {
	g.writes++
	s.out.Writes = append(s.out.Writes, &Write{Records: records, done: func(refusal *kerr.Error) {
		g.writes--
		done(refusal)
		s.dropIfUnused(g)
	}})
}

// group returns a group and makes it if there is none.
func (s *Groups) group(id string) *group {
	g := s.groups[id]
	if g == nil {
		g = newGroup(id, s.now)
		s.groups[id] = g
	}
	return g
}

// dropIfUnused forgets a group of which nothing is left. Kafka keeps it until its offsets are looked at; here a client that asks
// for group after group leaves nothing behind.
func (s *Groups) dropIfUnused(g *group) {
	if len(g.members)+len(g.pending)+len(g.offsets)+g.writes > 0 || g.recorded || s.groups[g.id] != g {
		return
	}
	s.alarms.remove(g)
	s.charge(g, nil)
	delete(s.groups, g.id)
}

// arm makes sure that the group is looked at by then.
func (s *Groups) arm(g *group, at time.Time) {
	if g.alarm < 0 || at.Before(g.wake) {
		s.alarms.set(g, at)
	}
}
