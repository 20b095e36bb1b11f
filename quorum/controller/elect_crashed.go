package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// A broker that crashed without a reboot stays eligible, because the page cache has kept its writes. But it cannot notice
// that a log has lost whole batches since the last checkpoint, for example when its volume was detached. Only another log
// can show that. So its replica waits briefly for the log of a second ELR member, and the longer one leads (ADR 0047).
//
// All ELR members should have every committed record, so the election is clean with or without the comparison.

// secondLogWait is how long a broker waits for a second log, from its first unfencing after a crash. It waits for
// completeLogWait while the broker of such a log is starting.
const secondLogWait = 10 * time.Second

// noteCrash records that a broker's present process follows a crash.
func (l *Liveness) noteCrash(id int32) {
	if c, ok := l.brokers[id]; ok {
		c.crashed = true
		l.brokers[id] = c
	}
}

func (l *Liveness) noteUnfenced(id int32, now time.Time) {
	if c, ok := l.brokers[id]; ok {
		c.firstUnfenced = cmp.Or(c.firstUnfenced, now)
		l.brokers[id] = c
	}
}

// comparisonWait returns how much longer a member of elr may have to wait before it can lead.
func (c *change) comparisonWait(broker int32, elr []int32) time.Duration {
	e := c.env
	if e == nil || e.Liveness == nil || len(elr) < 2 || c.election == electUnclean || !e.Liveness.brokers[broker].crashed {
		return 0
	}
	own, reported := e.Inventories.currentLog(c.img, broker, c.id, c.was.LeaderEpoch)
	wait, compared, shorter := secondLogWait, false, false
	for _, other := range without(elr, broker) {
		if e.isStarting(c.img, other) {
			wait = completeLogWait
		}
		if log, ok := e.Inventories.currentLog(c.img, other, c.id, c.was.LeaderEpoch); ok && reported && !log.unreadable {
			compared, shorter = compared || !log.damaged, shorter || own.compare(&log) < 0
		}
	}
	if compared && !shorter {
		return 0
	}
	return max(0, wait-e.Now.Sub(cmp.Or(e.Liveness.brokers[broker].firstUnfenced, e.Now)))
}

// eligibleIn returns the time until a live ELR member of a leaderless partition leads at the latest. It returns false if none
// is live.
func (e *Env) eligibleIn(img *fsm.Image, l *liveLogs) (time.Duration, bool) {
	c := e.change(img, l.id, l.p, active(img))
	var waits []time.Duration
	for _, broker := range l.p.ELR {
		if c.mayLead(broker) {
			waits = append(waits, c.comparisonWait(broker, l.p.ELR))
		}
	}
	if len(waits) == 0 {
		return 0, false
	}
	return slices.Min(waits), true
}
