package state

import (
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Groups holds the groups of one partition of __consumer_offsets. It is not safe for concurrent use.
type Groups struct {
	// Late recognizes a late TxnOffsetCommit. Set it before the first request.
	Late machine.LateFunc
	// Waiting, if not nil, describes each rebalance that is still in its join phase after a multiple of waitingInterval.
	Waiting func(Wait)

	limits Limits
	budget Budget
	random *rand.Rand
	groups map[string]*group
	timers machine.Timers[*group]
	// offsets counts the committed offsets of all groups.
	offsets int
	// transactions holds the open transactions by producer id.
	transactions map[int64]*transaction
	// cleanup is the time of the next check for expired offsets.
	cleanup time.Time
	// image is the newest metadata. For topicsChanged, see [consumer.Env].
	image         *fsm.Image
	topicsChanged int64

	// now and out are the time and the effects of the current event.
	now time.Time
	out machine.Effects
}

// New returns the state of an empty partition. random generates member ids.
func New(limits Limits, budget Budget, random *rand.Rand) *Groups {
	return &Groups{
		limits: limits, budget: budget, random: random, groups: map[string]*group{}, transactions: map[int64]*transaction{},
	}
}

// Size returns the number of groups and of committed offsets.
func (s *Groups) Size() (groups, offsets int) { return len(s.groups), s.offsets }

// Handle processes ListGroups, [Marker], [Progress], or one of these requests for a single group: JoinGroup, SyncGroup,
// Heartbeat, LeaveGroup, OffsetCommit, [TxnCommit], OffsetFetch (version 8 or later), DescribeGroups, DeleteGroups,
// OffsetDelete, [consumer.Heartbeat], ConsumerGroupDescribe, [Copy].
func (s *Groups) Handle(now time.Time, c *machine.Call) machine.Effects {
	s.now = now
	if g := s.orderedBy(c.Request); g != nil {
		s.submit(g, c)
	} else {
		s.dispatch(c)
	}
	return s.effects()
}

func (s *Groups) dispatch(c *machine.Call) {
	switch req := c.Request.(type) {
	case *consumer.Heartbeat:
		s.consumerHeartbeat(c, req)
	case *kmsg.ConsumerGroupDescribeRequest:
		s.describeConsumer(c, req)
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
	case *TxnCommit:
		s.commitInTransaction(c, req)
	case *Marker:
		s.writeMarker(c, req)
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
	case *Progress:
		s.progress(c, req)
	case *Copy:
		s.copyOffsets(c, req)
	default:
		s.refuse(c, kerr.InvalidRequest)
	}
}

// CompleteWrite applies the result of a write. Committed writes must be completed in log order.
func (s *Groups) CompleteWrite(now time.Time, w *machine.Write, o machine.Outcome) machine.Effects {
	s.now = now
	if o.InLog {
		for i, r := range w.Records {
			s.fold(machine.Stored{Record: r, Offset: o.Offset + int64(i), Transaction: w.Transaction})
		}
		if txn := w.Transaction; txn != nil && txn.Marker {
			for _, g := range s.endTransaction(txn) {
				s.dropIfUnused(g)
			}
		}
	}
	w.Done(o.Refusal)
	return s.effects()
}

// Next returns when [Groups.Tick] must be called next.
func (s *Groups) Next() time.Time {
	if next := s.timers.Next(); !next.IsZero() && next.Before(s.cleanup) {
		return next
	}
	return s.cleanup
}

// Tick handles expired sessions, rebalance timeouts and offset retention.
func (s *Groups) Tick(now time.Time) machine.Effects {
	s.now = now
	for {
		g, due := s.timers.Due(now)
		if !due {
			break
		}
		if g.consumer != nil || g.deciding {
			s.advance(g) // it schedules the next check, now or after the write in flight
			continue
		}
		s.handleTimeouts(g)
		s.account(g)
		if at, ok := g.nextDeadline(); ok {
			s.timers.Set(g, at)
		}
		s.dropIfUnused(g)
	}
	if !now.Before(s.cleanup) {
		s.cleanup = now.Add(s.limits.CleanupInterval)
		s.expireOffsets()
	}
	return s.effects()
}

func (s *Groups) effects() machine.Effects {
	out := s.out
	s.out = machine.Effects{}
	return out
}

func (s *Groups) reply(c *machine.Call, resp kmsg.Response) {
	s.out.Replies = append(s.out.Replies, machine.Reply{To: c, Response: resp})
}

func (s *Groups) refuse(c *machine.Call, refusal *kerr.Error) { s.reply(c, Refuse(c.Request, refusal)) }

// write requests a write of a group's records. done runs when the result is known.
func (s *Groups) write(g *group, records []machine.Record, done func(refusal *kerr.Error)) {
	s.queue(g, &machine.Write{Records: records}, done)
}

func (s *Groups) queue(g *group, w *machine.Write, done func(refusal *kerr.Error)) {
	g.writes++
	w.Done = func(refusal *kerr.Error) {
		g.writes--
		done(refusal)
		s.dropIfUnused(g)
	}
	s.out.Writes = append(s.out.Writes, w)
}

// group returns the group with this id, creating it if necessary.
func (s *Groups) group(id string) *group {
	g := s.groups[id]
	if g == nil {
		g = newGroup(id, s.now)
		s.groups[id] = g
	}
	return g
}

// dropIfUnused drops an unused group at once. Kafka waits for the next retention check, which lets a client pile up
// empty groups.
func (s *Groups) dropIfUnused(g *group) {
	if !g.isUnused() || s.groups[g.id] != g {
		return
	}
	s.timers.Remove(g)
	s.charge(g, nil)
	delete(s.groups, g.id)
}

// arm schedules a timeout check of the group no later than at.
func (s *Groups) arm(g *group, at time.Time) { s.timers.Arm(g, at) }

// Limits holds the configurable timeouts and size limits of groups (I20). Zero values select the defaults, which match
// Kafka's except for MembersMax.
type Limits struct {
	// SessionMin and SessionMax bound the session timeout that a member may ask for (group.min.session.timeout.ms,
	// group.max.session.timeout.ms). Default 6 s and 30 minutes; a SessionMin of -1 allows 0.
	SessionMin, SessionMax time.Duration
	// InitialRebalanceDelay is how long the first member of an empty group waits for others
	// (group.initial.rebalance.delay.ms, KIP-134). Default 3 s; a negative value disables the delay.
	InitialRebalanceDelay time.Duration
	// MembersMax bounds the members of a group (group.max.size). Default 10,000; unlimited in Kafka.
	MembersMax int
	// MetadataBytesMax bounds the metadata of a committed offset (offset.metadata.max.bytes). Default 4096.
	MetadataBytesMax int
	// OffsetRetention is how long the offsets of a group without members are kept (offsets.retention.minutes).
	// Default 7 days.
	OffsetRetention time.Duration
	// CleanupInterval is how often expired offsets are deleted (offsets.retention.check.interval.ms). Default 10
	// minutes.
	CleanupInterval time.Duration
	// Consumer holds the settings of KIP-848 groups.
	Consumer consumer.Config
}

const (
	// newMemberTimeout bounds a new member's first JoinGroup. The session timeout cannot apply yet, because the client
	// starts sending heartbeats only after the response.
	newMemberTimeout = 5 * time.Minute
	// nameBytesMax is the longest string that Kafka's records can hold.
	nameBytesMax = 1<<15 - 1
	// instanceBytesMax is the longest group.instance.id.
	instanceBytesMax = 249
	// protocolsMax is how many assignors a member may offer; clients offer one to three.
	protocolsMax = 100
)

// WithDefaults returns l with zero values replaced by the defaults.
func (l Limits) WithDefaults() Limits {
	for _, d := range []struct {
		field *time.Duration
		value time.Duration
	}{
		{&l.SessionMin, 6 * time.Second}, {&l.SessionMax, 30 * time.Minute}, {&l.InitialRebalanceDelay, 3 * time.Second},
		{&l.OffsetRetention, 7 * 24 * time.Hour}, {&l.CleanupInterval, 10 * time.Minute},
	} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	if l.MembersMax == 0 {
		l.MembersMax = 10_000
	}
	if l.MetadataBytesMax == 0 {
		l.MetadataBytesMax = 4096
	}
	l.Consumer = l.Consumer.WithDefaults()
	return l
}
