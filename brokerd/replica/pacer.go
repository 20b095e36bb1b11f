package replica

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

const (
	// copyPoll is how often a copy that waits for a place asks again, both here and at its leader.
	copyPoll = 50 * time.Millisecond
	// copyStep is the time for which one round of transfers pays: 128 KiB at 16 MiB/s. Producers wait while the brokers
	// handle a transfer, so many small ones delay them less than a few large ones.
	copyStep = 8 * time.Millisecond
	// copyBytesMin is the unit of a transfer's size. So the size is never one of the signals, such as fetchBytesLow.
	copyBytesMin = 64 << 10
	// copyBurst is the unused rate that copies may make up for. A longer burst would delay producers.
	copyBurst = 2 * copyPoll
	// copyStallMin is how long a copy keeps its place without progress, plus the time that it may wait for the rate.
	copyStallMin = 5 * time.Second
	// copyPenalty is how long a stalled copy cannot displace others. An urgent one would otherwise return at once.
	copyPenalty = time.Minute
	// notUrgent is the rank of a copy whose partition has all its replicas in sync.
	notUrgent = math.MaxInt
)

// copyID names a copy: a replica that a reassignment adds, until it has caught up with its leader.
type copyID struct {
	partition fsm.PartitionID
	broker    int32
}

// copyRank reports whether a broker's replica of p is a copy. The lowest rank goes first: it is the size of the ISR if
// the partition lacks replicas.
func copyRank(p fsm.Partition, broker int32) (rank int, isCopy bool) {
	if !slices.Contains(p.Adding, broker) || slices.Contains(p.ISR, broker) {
		return 0, false
	}
	if len(p.ISR) < len(p.Replicas)-len(p.Removing) {
		return len(p.ISR), true
	}
	return notUrgent, true
}

// pacer limits the copies that a broker sends, or those that it receives (docs/internals/design/replication.md#pacing).
// Each running copy has a place, and all share one rate. There is no queue: a copy without a place asks again.
//
// The rate limits how fast a copy gains on its leader. Records that producers add meanwhile are free, because the new
// replica has to take that traffic anyway. For example, at 32 MiB/s a partition that grows by 50 MiB/s is copied at
// 82 MiB/s. With a plain limit its move would never end.
type pacer struct {
	rate throttle

	mu sync.Mutex
	// mu guards the following. It is acquired before rate.mu.
	placesMax int
	places    map[copyID]*place
	// stalled has the copies that lost their place for lack of progress, with the end of their penalty.
	stalled map[copyID]time.Time
}

// place is the state of a running copy.
type place struct {
	rank int
	// progressed is when the copy got its place, or last gained on its leader.
	progressed time.Time
	// end is the copy's log end offset after the last transfer, or -1 before the first.
	end int64
	// lagPaid is the lag in offsets that the charged transfers have achieved. While the real lag is larger, free is true.
	lagPaid int64
	free    bool
	// freeInARow counts the latest transfers that were free, and still left the real lag larger.
	freeInARow int
}

// transfer describes the records of one fetch.
type transfer struct {
	bytes int
	// end is the offset after the records, and high the leader's high watermark.
	end, high int64
}

func newPacer() *pacer {
	return &pacer{rate: throttle{burst: copyBurst}, places: map[copyID]*place{}, stalled: map[copyID]time.Time{}}
}

func (c *pacer) set(bytesPerSecond int64, places int) {
	c.rate.set(bytesPerSecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.placesMax = places
}

// delay returns how long a copy must wait before it asks again. Zero or less means that it may transfer records now.
func (c *pacer) delay(id copyID, rank int, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.places) > c.placesMax { // the limit was lowered
		delete(c.places, id)
	}
	p := c.places[id]
	if p == nil {
		if len(c.places) >= c.placesMax && !c.maybeEvict(id, rank, now) {
			return copyPoll
		}
		p = &place{progressed: now, end: -1}
		c.places[id] = p
	}
	if p.rank = rank; p.free {
		return 0
	}
	return c.rate.delay(now)
}

// size returns the byte limit for the next transfer of a copy that has a place.
//
// It is the copy's share of copyStep and of the unused rate, so a long round trip does not lower the rate. It doubles
// while producers add records faster than the copy takes them.
func (c *pacer) size(id copyID, now time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	unused := min(max(-c.rate.delay(now), 0), copyBurst)
	bytes := max(c.rate.bytesIn(copyStep+unused)/float64(max(len(c.places), 1)), copyBytesMin)
	if p := c.places[id]; p != nil {
		bytes = math.Ldexp(bytes, p.freeInARow)
	}
	return int(min(bytes, fetchPartitionBytesMax)) / copyBytesMin * copyBytesMin
}

// maybeEvict frees a place for a waiting copy, and reports whether it did. It takes the place of a stalled copy, or else
// that of the least urgent one with a higher rank. An evicted copy keeps its records. mu must be held.
func (c *pacer) maybeEvict(waiting copyID, rank int, now time.Time) bool {
	if now.Before(c.stalled[waiting]) {
		rank = notUrgent
	}
	stallMax := copyStallMin + 2*c.rate.cost(c.placesMax*fetchPartitionBytesMax)
	victim, found := copyID{}, false
	for id, p := range c.places {
		if now.Sub(p.progressed) > stallMax {
			maps.DeleteFunc(c.stalled, func(_ copyID, until time.Time) bool { return !now.Before(until) })
			c.stalled[id] = now.Add(copyPenalty)
			victim, found = id, true
			break
		}
		if p.rank > rank {
			victim, rank, found = id, p.rank, true
		}
	}
	if found {
		delete(c.places, victim)
	}
	return found && len(c.places) < c.placesMax
}

// record accounts for a transfer of a copy.
func (c *pacer) record(id copyID, t transfer, now time.Time) {
	if t.bytes == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.places[id]
	if p == nil || !p.free {
		c.rate.record(t.bytes, now)
	}
	if p == nil { // it lost its place during the transfer
		return
	}
	lag := t.high - t.end
	if p.end < 0 {
		p.lagPaid, p.progressed = lag, now
	} else if !p.free {
		p.lagPaid, p.progressed = p.lagPaid-(t.end-p.end), now
	}
	if p.freeInARow++; !p.free || lag <= p.lagPaid {
		p.freeInARow = 0
	}
	p.end, p.free = t.end, lag > p.lagPaid
}

// release frees the place of a copy that has ended, if it has one.
func (c *pacer) release(id copyID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.places, id)
}
