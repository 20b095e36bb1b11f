package consumer

import (
	"maps"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// expiryRetry is the delay before an expired member is removed again, in case the first write fails.
const expiryRetry = time.Second

// session is the part of a committed member that is not in the log.
type session struct {
	machine.Timer
	id string
	// end is when the member expires without another heartbeat.
	end time.Time
	// stepEnd is when the member expires unless it finishes its step of a rebalance, or zero. The step is to revoke
	// partitions. For a classic member it is to send JoinGroup or SyncGroup.
	stepEnd time.Time
	// settled is the assignment that the last Settle saw.
	settled *assignment
	// charged is what the budget has recorded for the member under host.
	host    string
	charged int
}

func (s *session) deadline() time.Time {
	if !s.stepEnd.IsZero() && s.stepEnd.Before(s.end) {
		return s.stepEnd
	}
	return s.end
}

// Settle updates the sessions, the budget and the metrics for the records that were applied since the last call.
func (g *Group) Settle(env Env) {
	change := Counts{Members: -int64(len(g.sessions))}
	timeout := env.Timeouts(env.Image, g.id).Session
	for _, id := range slices.Sorted(maps.Keys(g.unsettled)) {
		m, s := g.members[id], g.sessions[id]
		if s != nil {
			env.Budget.Add(Owner{g.id, s.host}, -s.charged)
		}
		if m == nil {
			if s != nil {
				g.timers.Remove(s)
				delete(g.sessions, id)
			}
			continue
		}
		if s == nil {
			s = &session{id: id, end: env.Now.Add(timeout)}
			if m.isClassic() {
				s.end = env.Now.Add(m.session)
			}
			g.sessions[id] = s
		}
		switch {
		case m.isClassic():
		case len(m.revoking) == 0:
			s.stepEnd = time.Time{}
		case s.settled != m.assignment:
			s.stepEnd = env.Now.Add(m.rebalanceTimeout)
		}
		s.settled, s.host, s.charged = m.assignment, m.host, g.bytesOf(m)
		env.Budget.Add(Owner{g.id, s.host}, s.charged)
		g.timers.Arm(s, s.deadline())
	}
	g.unsettled = map[string]bool{} // clear would keep the size of a load
	if g.charged != g.resolvedBytes {
		env.Budget.Add(Owner{g.id, sharedHost}, g.resolvedBytes-g.charged)
		g.charged = g.resolvedBytes
	}
	if !g.counted {
		g.counted, change.Groups = true, 1
	}
	if change.Members += int64(len(g.sessions)); change != (Counts{}) {
		env.Count(change)
	}
}

// Release returns the group's memory to the budget. The group must not be used afterwards.
func (g *Group) Release(env Env) {
	for _, s := range g.sessions {
		env.Budget.Add(Owner{g.id, s.host}, -s.charged)
	}
	env.Budget.Add(Owner{g.id, sharedHost}, -g.charged)
	if g.counted {
		env.Count(Counts{Groups: -1, Members: -int64(len(g.sessions))})
	}
}

// Next returns when [Draft.Expire] must be called next, or the zero time.
func (g *Group) Next() time.Time { return g.timers.Next() }

// renew extends a member's session. It takes effect even if the draft's write fails, because the member is alive.
func (g *Group) renew(id string, end time.Time) {
	if s := g.sessions[id]; s != nil {
		s.end = end
		g.timers.Arm(s, end)
	}
}

// setStepDeadline gives a classic member one rebalance timeout from now for its next step.
func (g *Group) setStepDeadline(id string, now time.Time) {
	if s := g.sessions[id]; s != nil {
		s.stepEnd = now.Add(g.members[id].rebalanceTimeout)
		g.timers.Arm(s, s.stepEnd)
	}
}

// Expire removes the members that have missed a deadline. Call it after the draft's requests, which may meet one.
// If their tombstones would make the write too large, the rest stay due for the next draft.
func (d *Draft) Expire() {
	g, now := d.g, d.env.Now
	var expired []string
	for keyBytes := 0; d.classic == nil && keyBytes < draftBytesMax; {
		s, due := g.timers.Due(now)
		if !due {
			break
		}
		if now.Before(s.deadline()) {
			g.timers.Set(s, s.deadline())
			continue
		}
		g.timers.Set(s, now.Add(expiryRetry))
		if !d.touched[s.id] && !slices.Contains(d.joined, s.id) {
			expired = append(expired, s.id)
			if m := g.members[s.id]; m != nil {
				keyBytes += 4*len(g.id) + 3*len(m.id) + len(m.regex) // three records of the member, and one of its expression
			}
		}
	}
	d.counts.Expired += int64(len(expired))
	d.remove(expired...)
}
