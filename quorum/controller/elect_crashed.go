package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// A broker that crashed without a reboot stays eligible, because the page cache has kept its writes. But it cannot
// notice that a log has lost whole batches since the last checkpoint, for example when its volume was detached. Only
// another log can show that. So its replica waits briefly for the log of a second ELR member, and the longer one leads
// (docs/internals/design/elections.md#power-failures).
//
// All ELR members should have every committed record, so the election is clean with or without the comparison.

// secondLogWait is how long a broker waits for a second log, from its first unfencing after a crash. It waits for
// completeLogWait while the broker of another replica is starting.
const secondLogWait = 10 * time.Second

// crashMemory is how long a broker must run after a crash until a clean restart no longer repeats the wait.
const crashMemory = 2 * completeLogWait

// noteRestart records that a broker has a new process.
// A clean stop proves nothing while the last crash is still recorded.
func (l *Liveness) noteRestart(id int32, crashed bool) {
	if _, recent := l.crashed[id]; crashed || recent {
		l.crashed[id] = time.Time{}
	}
}

func (l *Liveness) noteUnfenced(id int32, now time.Time) {
	if since, ok := l.crashed[id]; ok {
		l.crashed[id] = cmp.Or(since, now)
	}
}

// comparison says whether an ELR member may lead.
type comparison struct {
	// wait is the time that is left for a second ELR member to report.
	wait time.Duration
	// winner leads after that time. It is the member, or a live replica outside the ELR with the same records and more.
	winner int32
}

// compareAfterCrash compares the log of a member of elr with the other reported logs.
func (c *change) compareAfterCrash(broker int32, elr []int32) comparison {
	e := c.env
	if e == nil || e.Liveness == nil || len(elr) < 2 || c.election == electUnclean {
		return comparison{winner: broker}
	}
	since, crashed := e.Liveness.crashed[broker]
	if !crashed {
		return comparison{winner: broker}
	}
	own, reported := c.reportedLog(broker)
	wait, compared, shorter := secondLogWait, false, false
	for _, other := range without(c.replicas, broker) {
		if e.isStarting(c.img, other) {
			wait = completeLogWait
		}
		if log, ok := c.reportedLog(other); ok && reported && slices.Contains(elr, other) {
			compared, shorter = compared || !log.damaged, shorter || own.compare(&log) < 0
		}
	}
	if compared && !shorter {
		return comparison{winner: broker}
	}
	return comparison{max(0, wait-e.Now.Sub(cmp.Or(since, e.Now))), c.longestExtension(broker, elr)}
}

func (c *change) reportedLog(broker int32) (replicaLog, bool) {
	log, ok := c.env.Inventories.currentLog(c.img, broker, c.id, c.was.LeaderEpoch)
	return log, ok && !log.unreadable
}

// longestExtension returns the live replica outside elr that has all records of a broker's log and the most others, or
// that broker. The broker must not have been fenced since its start, or its report could be from an earlier outage.
func (c *change) longestExtension(broker int32, elr []int32) int32 {
	best, reported := c.reportedLog(broker)
	if b, ok := c.registered(broker); !ok || !reported || c.env.Liveness.lastFencing(broker) > b.Epoch {
		return broker
	}
	for _, other := range without(c.replicas, elr...) {
		// An earlier log start would bring back deleted records.
		log, ok := c.reportedLog(other)
		if ok && c.mayLead(other) && !log.damaged && log.start >= best.start && log.compare(&best) > 0 && log.extends(&best) {
			broker, best = other, log
		}
	}
	return broker
}

// nextEligible returns the comparison that ends first among the live ELR members of a leaderless partition. It returns
// false if none is live.
func (e *Env) nextEligible(img *fsm.Image, l *liveLogs) (first comparison, found bool) {
	c := e.change(img, l.id, l.p, active(img))
	for _, broker := range l.p.ELR {
		if !c.mayLead(broker) {
			continue
		}
		next := c.compareAfterCrash(broker, l.p.ELR)
		if !found || next.wait < first.wait || next == (comparison{winner: broker}) {
			first, found = next, true
		}
	}
	return first, found
}

// electExtension sets a winner from outside the ELR in c, and returns the reason for the election.
func (l *liveLogs) electExtension(c *change, winner int32) *metadatav1.Reason {
	c.longestLog, c.longestIsEligible = winner, true
	c.election, c.mayLead = electUnclean, func(id int32) bool { return id == winner } // electUnclean skips the wait
	return reason("complete_log",
		"all in-sync replicas crashed, and broker %d has every record of an eligible replica and more; %s", winner, l)
}
