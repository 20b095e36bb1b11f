package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// reader identifies the consumer or follower that sent a fetch.
type reader struct {
	replicaID    int32
	replicaEpoch int64
	// firstPass is true when the request has just arrived. Only then is a follower's position recorded, because the
	// follower may have died while its request waited.
	firstPass bool
	// committed is true for a consumer with read_committed.
	committed bool
	// anyReplica and near are those of FetchRequest.
	anyReplica bool
	near       func(broker int32) bool
	// silenceMax is how long a follower may be without contact with its leader and still serve consumers.
	silenceMax time.Duration
	// keepRegion is FetchRequest.KeepRegion for a consumer, and otherwise nil.
	keepRegion func(*Region)
}

func (r reader) isFollower() bool { return r.replicaID != ConsumerReplicaID }

// readLimit limits the records that one partition may add to a response.
type readLimit struct {
	bytes int
	// atLeastOne allows a first batch that exceeds bytes, so that a large batch cannot block a consumer forever
	// (KIP-74).
	atLeastOne bool
	// buffer supplies the memory; see partlog.ReadRequest.
	buffer func(least, most int) []byte
}

// read reads one partition. It returns a proposal if the caller is a follower that may now join the ISR.
// The disk read runs without mu, between beginRead and endRead, so a slow read does not block producers.
func (p *Partition) read(f FetchPartition, caller reader, limit readLimit) (FetchResult, *isrProposal) {
	res := newFetchResult(f, p, nil)
	proposal, upTo, err := p.beginRead(f, caller, &res)
	if res.Err = err; res.refuses() {
		return res, proposal
	}
	if !caller.isFollower() {
		res.caughtUp = f.Offset >= upTo
	}
	if limit.bytes <= 0 && !limit.atLeastOne || f.Offset >= upTo {
		return res, proposal
	}
	info, err := p.log.ReadWith(partlog.ReadRequest{
		Offset: f.Offset, MaxBytes: min(f.MaxBytes, limit.bytes),
		UpTo: upTo, MinOneBatch: limit.atLeastOne, Buffer: limit.buffer,
		SkipEmpty:     !caller.isFollower(), // a follower's log must not have gaps
		ListAborted:   caller.committed,
		AllowRegion:   caller.keepRegion != nil && !res.compacted,
		SkipChecksums: res.followerVerifies,
	})
	if err == nil && info.Records != nil {
		res.Records, res.Aborted, res.next = info.Records, info.Aborted, info.NextOffset
	}
	if info.Region != nil {
		res.Region, res.Aborted = &Region{Region: info.Region, p: p, offset: f.Offset, next: info.NextOffset}, info.Aborted
		caller.keepRegion(res.Region)
		p.watchRegion(f.Offset, info.NextOffset)
	}
	if err := p.endRead(err, f.Offset, res.leaderEpoch); err != nil {
		res.Err, res.Records, res.Region, res.Aborted = err, []byte{}, nil, nil
	}
	return res, proposal
}

// beginRead validates the request, records a follower's position and fills in the offsets of res. It returns the offset
// at which the read must stop: the high watermark or the last stable offset for consumers, and the log end offset for
// followers.
//
// The divergence check must come first. A diverged follower has other records at the same offsets, so its position must
// not raise the high watermark.
func (p *Partition) beginRead(f FetchPartition, caller reader, res *FetchResult) (proposal *isrProposal, upTo int64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	res.leaderEpoch, res.compacted = p.leaderEpoch, p.settings.Compact
	if p.follower != nil && caller.anyReplica {
		upTo, err = p.beginFollowerRead(f, caller, res)
		return nil, upTo, err
	}
	check := p.checkLeader
	if caller.isFollower() {
		check = p.checkRole // an isolated leader still lets followers catch up
	}
	if err := check(f.CurrentLeaderEpoch); err != nil {
		return nil, 0, err
	}
	if err := p.checkLogStart(); err != nil && f.Offset < p.log.StartOffset() {
		return nil, 0, err
	}
	end := p.log.EndOffset()
	p.describe(res)
	if f.LastFetchedEpoch != noEpoch {
		if res.Diverging, err = p.divergence(f); err != nil || res.Diverging != nil {
			return nil, 0, err
		}
	}
	if start := p.log.StartOffset(); f.Offset < start || f.Offset > end {
		return nil, 0, fmt.Errorf("%s: requested offset %d, valid range is %d to %d: %w",
			p.name(), f.Offset, start, end, ErrOffsetOutOfRange)
	}
	if p.maybeRedirect(f, caller, res) {
		return nil, 0, nil
	}
	if caller.committed {
		return nil, res.LastStableOffset, nil
	}
	if !caller.isFollower() {
		return nil, p.leader.high, nil
	}
	if last := p.leader.followers[caller.replicaID]; last != nil {
		res.followerVerifies = p.leader.isr.has(caller.replicaID) && (!caller.firstPass || !asksForChecksums(f, last))
	}
	if caller.firstPass {
		if proposal, err = p.recordFollowerFetch(f, caller); err != nil {
			return nil, 0, err
		}
		p.describe(res)
	}
	if d := p.damaged(); d != nil && d.Offset == res.LogStartOffset {
		// The first segments may be lost, and the follower must keep its own.
		res.LogStartOffset = min(d.Offset, f.LogStartOffset)
	}
	res.caughtUp = f.Offset == end && f.LogStartOffset >= res.LogStartOffset &&
		p.leader.inISRAt(caller.replicaID, caller.replicaEpoch, end)
	return proposal, end, nil
}

// describe fills in the partition's offsets. It reads the start offset first, because retention can raise it at any
// time, and it must not pass the last stable offset. mu must be held.
func (p *Partition) describe(res *FetchResult) {
	res.LogStartOffset = p.log.StartOffset()
	res.HighWatermark, res.LastStableOffset = p.leader.high, p.lastStableOffset()
}

// divergence returns where the caller must truncate, or nil if its log is a prefix of the leader's (KIP-595). The logs
// diverge if the epoch of the caller's last record is missing here, or ended before the fetch offset.
//
// For example, the leader has epoch 3 up to offset 100, and epoch 5 from there:
//
//	last fetched epoch   fetch offset   result
//	3                    90             a prefix
//	3                    120            diverges at (3, 100): offsets 100 to 119 never reached this leader
//	4                    95             diverges at (3, 100): this leader has nothing of epoch 4
//
// One comparison is enough, because an epoch has only one leader. Two logs with the same epoch at an offset agree up to
// that offset.
func (p *Partition) divergence(f FetchPartition) (*EpochEnd, error) {
	epoch, end := p.log.EndOffsetForEpoch(f.LastFetchedEpoch)
	if epoch == partlog.NoEpoch || end == partlog.NoOffset {
		return nil, fmt.Errorf("%s: the leader's log has no leader epoch %d: %w",
			p.name(), f.LastFetchedEpoch, ErrOffsetOutOfRange)
	}
	if epoch < f.LastFetchedEpoch || end < f.Offset {
		return &EpochEnd{Epoch: epoch, EndOffset: end}, nil
	}
	return nil, nil
}

// recordFollowerFetch records that a follower's log ends at f.Offset. There is no separate acknowledgement: fetching at
// an offset confirms all records below it. mu must be held, and this broker must be the leader.
//
// It tries to expand the ISR before it advances the high watermark. In the other order, the high watermark could move
// past a follower that has just reached it.
func (p *Partition) recordFollowerFetch(f FetchPartition, caller reader) (*isrProposal, error) {
	v := p.view()
	fetch := followerFetch{
		broker: caller.replicaID, brokerEpoch: caller.replicaEpoch,
		offset: f.Offset, logStart: f.LogStartOffset, condition: f.condition,
	}
	started := p.leader.startOf(caller.replicaID)
	if err := p.leader.recordFetch(fetch, v); err != nil {
		return nil, fmt.Errorf("%s: %w", p.name(), err)
	}
	if f.LogStartOffset != started {
		p.waiters.wake(followersChanged)
	}
	proposal, ok := p.leader.maybeExpand(caller.replicaID, v)
	p.advance()
	if !ok {
		return nil, nil
	}
	return &proposal, nil
}

// endRead checks that the leader epoch did not change during the read, and that a follower's log is still confirmed.
// Otherwise the log may have been truncated and rewritten, and the records must be discarded.
func (p *Partition) endRead(err error, offset int64, leaderEpoch int32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	outOfRange := errors.Is(err, partlog.ErrOffsetOutOfRange)
	following := p.follower != nil && p.follower.confirmed.responded != nil && !outOfRange
	switch {
	case p.leader == nil && !following || p.leaderEpoch != leaderEpoch:
		return fmt.Errorf("%s: no longer served here in leader epoch %d: %w", p.name(), leaderEpoch, ErrNotLeaderOrFollower)
	case outOfRange:
		return fmt.Errorf("%s: %w: %w", p.name(), ErrOffsetOutOfRange, err)
	case err != nil:
		return p.readFailed(offset, err)
	}
	return nil
}
