package replica

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

const (
	// throttleDebtMax limits the delay after one large transfer. Kafka measures the rate over a similar window
	// (replication.quota.window.num).
	throttleDebtMax = 10 * time.Second
	// throttlePoll is how often a follower checks whether a delayed replica has joined the ISR.
	throttlePoll = 250 * time.Millisecond
	// copyPoll is how often a copy that waits for a place asks again, both here and at its leader.
	copyPoll = 50 * time.Millisecond
	// copyStep is the time for which one round of transfers pays: 128 KiB at 16 MiB/s. Producers wait while the brokers
	// handle a transfer, so many small ones delay them less than a few large ones.
	copyStep = 8 * time.Millisecond
	// copyBytesMin is the unit of a transfer's size. So the size never looks like a condition; see signals.go.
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

// throttles limits how fast replicas outside the ISR catch up. The leader and the follower each apply the first rule
// that fits, with the same kind of rateLimiter:
//
//	replica                           counts against   because
//	listed by an operator (KIP-73)    listedOut, In    Kafka's tools set it; it may also be higher than the next rate
//	added by a reassignment: a copy   copiesOut, In    a move must not delay producers, even if no limit was set
//	any other                         no limit         the partition lacks a replica until it has caught up
type throttles struct {
	self   int32
	images *images
	// "Out" applies as the leader, and "In" as a follower. Each has its own lock.
	listedOut, listedIn rateLimiter
	copiesOut, copiesIn *pacer
}

// configure loads this broker's limits from the dynamic configs.
func (t *throttles) configure(img *fsm.Image) {
	static := t.images.static.On(t.self)
	t.listedOut.set(topicconfig.ServerNumber(img, static, topicconfig.LeaderThrottledRate))
	t.listedIn.set(topicconfig.ServerNumber(img, static, topicconfig.FollowerThrottledRate))
	rate := topicconfig.ServerNumber(img, static, topicconfig.ReassignmentRate)
	places := int(topicconfig.ServerNumber(img, static, topicconfig.ReassignmentCopies))
	t.copiesOut.set(rate, places)
	t.copiesIn.set(rate, places)
}

// outsideISR reports whether a follower is outside the ISR. Only then may a limit apply: it would otherwise delay
// producers, and could push the follower out of the ISR.
func (p *Partition) outsideISR(follower int32) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.leader != nil && !p.leader.isr.has(follower)
}

// limitsFor reports whether leader.replication.throttled.replicas lists the partition, and whether the follower is so
// far behind that the high watermark does not wait for it. Neither holds for a follower that has reached the high
// watermark, because writes with acks=all may be refused until it has the rest; see leader.maybeExpand.
func (p *Partition) limitsFor(follower int32) (listed, behind bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.leader
	if l == nil || l.followers[follower] == nil || l.followers[follower].end >= l.high {
		return false, false
	}
	behind = !slices.Contains(l.isr.maximal(), follower) && !l.followers[follower].withinLag(l.end, p.view())
	return p.settings.LeaderThrottled.Has(p.id.Partition, l.self), behind
}

// readLimited is like Partition.read for a follower outside the ISR. A follower that must wait gets no records.
func (t *throttles) readLimited(p *Partition, f FetchPartition, caller reader, limit readLimit) (FetchResult, *isrProposal) {
	res, proposal := p.read(f, caller, readLimit{}) // records the position, which may end the pacing
	if res.Err != nil || res.Diverging != nil {
		return res, proposal
	}
	caller.firstPass = false
	id, now := copyID{p.id, caller.replicaID}, time.Now()
	registered, _ := t.images.latest.Load().Partition(p.id)
	rank, isCopy := copyRank(registered, caller.replicaID)
	switch listed, behind := p.limitsFor(caller.replicaID); {
	case listed && t.listedOut.isSet():
		if t.listedOut.delay(now) <= 0 {
			res, _ = p.read(f, caller, limit)
			t.listedOut.record(len(res.Records), now)
		}
	case isCopy && behind:
		if res.delay = t.copiesOut.delay(id, rank, now); res.delay <= 0 {
			limit.bytes = min(limit.bytes, t.copiesOut.size(id, now))
			res, _ = p.read(f, caller, limit)
			t.copiesOut.record(id, transfer{bytes: len(res.Records), end: res.next, high: res.HighWatermark}, now)
		}
	default:
		t.copiesOut.release(id)
		res, _ = p.read(f, caller, limit)
	}
	return res, proposal
}

// listedHere reports whether the local replica has a follower throttle, which replaces the pacing of a copy.
func (t *throttles) listedHere(p *Partition) bool {
	p.mu.Lock()
	named := p.settings.FollowerThrottled.Has(p.id.Partition, t.self)
	p.mu.Unlock()
	if !named || !t.listedIn.isSet() {
		return false
	}
	registered, ok := t.images.latest.Load().Partition(p.id)
	return ok && !slices.Contains(registered.ISR, t.self)
}

// throttledHere reports whether that throttle applies now. As in Kafka, it ends beyond the leader's high watermark.
func (t *throttles) throttledHere(p *Partition) bool {
	high := p.leaderHigh.Load()
	return t.listedHere(p) && (high < 0 || p.log.EndOffset() <= high)
}

// pacedHere reports whether the local replica is a copy that copiesIn limits, and returns its rank.
func (t *throttles) pacedHere(p *Partition) (rank int, paced bool) {
	registered, _ := t.images.latest.Load().Partition(p.id)
	rank, paced = copyRank(registered, t.self)
	return rank, paced && !t.listedHere(p)
}

// limitReceiving returns how long the next fetch of a partition must wait. For a copy it also lowers the byte limit of
// position, unless that carries a condition.
func (f *fetcher) limitReceiving(a *assignment, position *FetchPartition, now time.Time) time.Duration {
	if f.lane == laneCopies && !a.caughtUp {
		if rank, paced := f.cfg.throttles.pacedHere(a.p); paced {
			id := copyID{a.p.id, f.cfg.self}
			wait := f.cfg.throttles.copiesIn.delay(id, rank, now)
			if wait <= 0 && position.condition == conditionHealthy {
				position.MaxBytes = f.cfg.throttles.copiesIn.size(id, now)
			}
			return wait
		}
	}
	if wait := f.cfg.throttles.listedIn.delay(now); wait > 0 && f.cfg.throttles.throttledHere(a.p) {
		return min(wait, throttlePoll)
	}
	return 0
}

// recordReceived accounts for the records that a fetch has appended.
//
// The leader's high watermark waits for a follower that has reached the log end of its previous fetch; see
// leader.advance. From then on a delay would stall the producers. The follower does not learn that offset, so it ends
// the pacing a little earlier: at the previous high watermark, or one fetch before the current one.
func (f *fetcher) recordReceived(item fetchItem, c fetchedData) {
	if f.cfg.throttles.throttledHere(item.p) {
		f.cfg.throttles.listedIn.record(len(c.records), time.Now())
		return
	}
	if f.lane != laneCopies || item.caughtUp || c.high < 0 || c.outOfRange || c.diverging != nil {
		return
	}
	id, end := copyID{item.p.id, f.cfg.self}, item.p.log.EndOffset()
	f.cfg.throttles.copiesIn.record(id, transfer{bytes: len(c.records), end: end, high: c.high}, time.Now())
	item.caughtUp = item.lastHigh > 0 && end >= item.lastHigh || c.high-end <= end-max(item.sent.Offset, c.logStart)
	if item.lastHigh = c.high; item.caughtUp {
		f.cfg.throttles.copiesIn.release(id)
	} else if len(c.records) > 0 {
		item.p.log.StartWriteback()
	}
}

// rateLimiter limits a rate of bytes. The size of a response is not known in advance, so a large transfer delays the
// next one instead of being split.
//
// For example, at 1 MB/s an idle limiter lets a response of 3 MB through. The burst covers one second of that, so
// the next transfer waits for two.
type rateLimiter struct {
	// burst is the unused time that later transfers may make up for. Zero means one second.
	burst time.Duration
	// rate is in bytes per second.
	rate atomic.Int64

	// mu guards next, which is when the next transfer may start. It can be up to burst in the past.
	mu   sync.Mutex
	next time.Time
}

func (l *rateLimiter) set(rate int64) { l.rate.Store(rate) }

// isSet reports whether there is a limit.
func (l *rateLimiter) isSet() bool { return l.rate.Load() != math.MaxInt64 }

// bytesIn returns the bytes that the rate allows in d.
func (l *rateLimiter) bytesIn(d time.Duration) float64 { return float64(l.rate.Load()) * d.Seconds() }

// cost returns the time that bytes take at the rate, up to throttleDebtMax.
func (l *rateLimiter) cost(bytes int) time.Duration {
	seconds := float64(bytes) / float64(max(l.rate.Load(), 1))
	return time.Duration(min(seconds, throttleDebtMax.Seconds()) * float64(time.Second))
}

// delay returns how long the next transfer must wait. Zero or less means that it may start now.
func (l *rateLimiter) delay(now time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.next.Sub(now)
}

// record accounts for a completed transfer.
func (l *rateLimiter) record(bytes int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if earliest := now.Add(-cmp.Or(l.burst, time.Second)); l.next.Before(earliest) {
		l.next = earliest
	}
	l.next = l.next.Add(l.cost(bytes))
	if latest := now.Add(throttleDebtMax); l.next.After(latest) {
		l.next = latest
	}
}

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

// pacer shares one rateLimiter among the copies that a broker sends, or among those that it receives. Each running copy
// has a place. There is no queue: a copy without a place asks again.
//
// The rate limits how fast a copy gains on its leader. Records that producers add meanwhile are free, because the new
// replica has to take that traffic anyway. For example, at 32 MiB/s a partition that grows by 50 MiB/s is copied at
// 82 MiB/s. With a plain limit its move would never end.
type pacer struct {
	rate rateLimiter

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
	return &pacer{rate: rateLimiter{burst: copyBurst}, places: map[copyID]*place{}, stalled: map[copyID]time.Time{}}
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

// maybeEvict frees a place for a waiting copy, and reports whether it did. It takes the place of a stalled copy, or
// else that of the least urgent one with a higher rank. An evicted copy keeps its records. mu must be held.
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
