package replica

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/fsm"
)

// A consumer can read from the closest replica (KIP-392, docs/internals/design/replication.md#follower-reads). The
// leader redirects it to a follower. A follower that cannot serve it returns ErrNotLeaderOrFollower, and the consumer
// asks the leader again. So only the leader says that an offset is out of range.
//
// For each reason for which a follower refuses, the leader has one not to redirect. Otherwise the two would pass a
// consumer back and forth.

// silenceMax returns how long a follower may be without contact with its leader and still get consumers. An idle
// follower fetches once in each wait, so the limit must be above that.
func silenceMax(lagMax, fetchWaitMax time.Duration) time.Duration { return fetchWaitMax + lagMax/4 }

// confirmation is the leader's latest response that found the follower's log to be a prefix of its own. The zero value
// means that there has been no such response in this leader epoch, or that the leader has refused a fetch since.
type confirmation struct {
	// high and stable are the leader's high watermark and last stable offset.
	high, stable int64
	// responded is when the leader last responded to the partition's fetcher. A response in a fetch session omits
	// unchanged partitions, so each one renews all confirmations.
	responded *atomic.Pointer[time.Time]
}

// closestFollower returns the follower to which the leader redirects a consumer, or nil. It takes the first in replica
// order, so a consumer returns to the same one.
func (l *leader) closestFollower(f FetchPartition, caller reader, v view) *int32 {
	first := f.Offset
	if f.LastFetchedEpoch != noEpoch {
		first-- // the follower needs the previous record to compare the epoch
	}
	for _, id := range l.replicas {
		p, ok := l.followers[id]
		if !ok || !l.isr.has(id) || p.condition >= conditionDamaged || first < p.start || f.Offset > p.end {
			continue
		}
		if v.now.Sub(p.fetched) <= caller.silenceMax && l.eligible(id, v) && caller.near(id) {
			return &id
		}
	}
	return nil
}

// maybeRedirect names a closer replica in res, and reports whether it did. The coordinators' topics stay on the leader;
// see recallsConsumers in package controller. mu must be held, and this broker must be the leader.
func (p *Partition) maybeRedirect(f FetchPartition, caller reader, res *FetchResult) bool {
	if caller.near != nil && !fsm.IsInternalTopic(p.topic) {
		p.recordIdleFetches()
		res.Redirect = p.leader.closestFollower(f, caller, p.view())
	}
	return res.Redirect != nil
}

// beginFollowerRead is beginRead for a consumer on a follower. mu must be held, and this broker must be a follower.
//
// The read stops at the lower of the leader's and the local offsets (I32). The local high watermark can be above the
// leader's after an election.
// The local last stable offset ensures that the log has the markers of all records below it.
func (p *Partition) beginFollowerRead(f FetchPartition, caller reader, res *FetchResult) (upTo int64, err error) {
	if err := p.checkReplica(f.CurrentLeaderEpoch); err != nil {
		return 0, err
	}
	if reason := p.followerRefusal(f, caller); reason != "" {
		return 0, fmt.Errorf("%s: this follower %s: %w", p.name(), reason, ErrNotLeaderOrFollower)
	}
	res.LogStartOffset = p.log.StartOffset()
	res.HighWatermark = min(p.follower.high, p.follower.confirmed.high)
	res.LastStableOffset = min(p.log.LastStableOffset(res.HighWatermark), p.follower.confirmed.stable)
	if caller.committed {
		return res.LastStableOffset, nil
	}
	return res.HighWatermark, nil
}

// followerRefusal returns why this follower cannot serve a consumer, or "". mu must be held.
//
// An ISR member has every record that any replica has shown (I12). So a consumer beyond its log end has not simply read
// ahead elsewhere, and waiting would hide a wrong offset forever.
func (p *Partition) followerRefusal(f FetchPartition, caller reader) string {
	switch responded := p.follower.confirmed.responded; {
	case !p.follower.inISR:
		return "is not in the ISR"
	case responded == nil:
		return "has not compared its log with the leader's"
	case p.view().now.Sub(*responded.Load()) > caller.silenceMax:
		return "has no contact with the leader"
	case f.Offset < p.log.StartOffset() || f.Offset > p.log.EndOffset():
		return "does not have the offset"
	}
	if f.LastFetchedEpoch != noEpoch {
		if diverging, err := p.divergence(f); err != nil || diverging != nil {
			return "does not have the consumer's last record"
		}
	}
	return ""
}

// confirm replaces the follower's confirmation, and wakes its consumers. mu must be held.
func (p *Partition) confirm(c confirmation) {
	if p.follower != nil {
		p.follower.confirmed = c
		p.waiters.wake(highWatermarkMoved)
	}
}

// refusedByLeader stops serving consumers after the leader returned an error to a fetch in leaderEpoch. For example,
// the leader is in a later epoch, and this broker receives no metadata.
func (p *Partition) refusedByLeader(leaderEpoch int32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leaderEpoch == leaderEpoch {
		p.confirm(confirmation{})
	}
}
