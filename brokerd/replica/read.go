package replica

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// reader says for whom a partition is read.
type reader struct {
	replicaID    int32
	replicaEpoch int64
	// firstPass is set on the first look at a request: only then does a follower's fetch count as a sign of life.
	firstPass bool
}

func (r reader) isFollower() bool { return r.replicaID != ConsumerReplicaID }

// readLimit is what a partition may still add to a response.
type readLimit struct {
	bytes int
	// atLeastOne lets the first batch in even if it is larger.
	atLeastOne bool
	// buffer supplies the memory; see partlog.ReadRequest.
	buffer func(least, most int) []byte
}

// read reads one partition as its leader. A wish is returned when a follower's fetch makes it a candidate for
// the ISR.
func (p *Partition) read(f FetchPartition, caller reader, limit readLimit) (FetchResult, *isrProposal) {
	res := FetchResult{ID: f.ID, HighWatermark: -1, LastStableOffset: -1, LogStartOffset: -1, Records: []byte{}, LeaderID: noLeader, LeaderEpoch: noEpoch}
	proposal, upTo, err := p.beginRead(f, caller, &res)
	if err != nil || res.Diverging != nil || limit.bytes <= 0 && !limit.atLeastOne || f.Offset >= upTo {
		res.Err = err
		return res, proposal
	}
	info, err := p.log.ReadWith(partlog.ReadRequest{
		Offset: f.Offset, MaxBytes: min(f.MaxBytes, limit.bytes), UpTo: upTo, MinOneBatch: limit.atLeastOne, Buffer: limit.buffer,
		SkipEmpty: !caller.isFollower(), // a follower's log must not have gaps
	})
	if err == nil && info.Records != nil {
		res.Records = info.Records
	}
	if err := p.endRead(err, res.LeaderEpoch); err != nil {
		res.Err, res.Records = err, []byte{}
	}
	return res, proposal
}

// beginRead judges the request, takes note of a follower's progress, and fills in what the response tells of the
// partition. It returns the offset up to which the caller may read.
func (p *Partition) beginRead(f FetchPartition, caller reader, res *FetchResult) (proposal *isrProposal, upTo int64, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	res.LeaderID, res.LeaderEpoch = p.leaderID, p.leaderEpoch
	if err := p.checkLeader(f.CurrentLeaderEpoch); err != nil {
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
		return nil, 0, fmt.Errorf("%s: offset %d, log has %d to %d: %w", p.name(), f.Offset, start, end, ErrOffsetOutOfRange)
	}
	if !caller.isFollower() {
		return nil, p.leader.high, nil
	}
	if caller.firstPass {
		if proposal, err = p.recordFollowerFetch(f, caller); err != nil {
			return nil, 0, err
		}
		p.describe(res)
	}
	res.inSync = f.Offset == end && f.LogStartOffset >= res.LogStartOffset && p.leader.inISRAt(caller.replicaID, end)
	return proposal, end, nil
}

// describe fills in the offsets of the partition. There are no transactions yet, so that everything below the high
// watermark is stable. Called with mu held.
func (p *Partition) describe(res *FetchResult) {
	res.HighWatermark, res.LastStableOffset, res.LogStartOffset = p.leader.high, p.leader.high, p.log.StartOffset()
}

// divergence tells whether the caller's log is not a prefix of ours (KIP-595): the leader epoch of its last
// record ended earlier here, or never was.
func (p *Partition) divergence(f FetchPartition) (*EpochEnd, error) {
	epoch, end := p.log.EndOffsetForEpoch(f.LastFetchedEpoch)
	if epoch == partlog.NoEpoch || end == partlog.NoOffset {
		return nil, fmt.Errorf("%s: leader epoch %d is not known here: %w", p.name(), f.LastFetchedEpoch, ErrOffsetOutOfRange)
	}
	if epoch < f.LastFetchedEpoch || end < f.Offset {
		return &EpochEnd{Epoch: epoch, EndOffset: end}, nil
	}
	return nil, nil
}

// recordFollowerFetch takes note of a follower's fetch: its log ends at f.Offset. Called with mu held, as leader.
func (p *Partition) recordFollowerFetch(f FetchPartition, caller reader) (*isrProposal, error) {
	v := p.view()
	p.leader.setLocalEnd(p.countedEnd())
	fetch := followerFetch{broker: caller.replicaID, brokerEpoch: caller.replicaEpoch, offset: f.Offset, logStart: f.LogStartOffset}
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

// endRead makes sure that what was read was the leader's log: after a change of role it may have been cut.
func (p *Partition) endRead(err error, leaderEpoch int32) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.leader == nil || p.leaderEpoch != leaderEpoch:
		return fmt.Errorf("%s: no longer leader in epoch %d: %w", p.name(), leaderEpoch, ErrNotLeaderOrFollower)
	case errors.Is(err, partlog.ErrOffsetOutOfRange):
		return fmt.Errorf("%s: %w: %w", p.name(), ErrOffsetOutOfRange, err)
	case err != nil:
		return p.readFailed(fmt.Errorf("read %s: %w: %w", p.name(), ErrStorage, err))
	}
	return nil
}

// readFailed takes note of a read that failed. One of a log that was closed meanwhile, or of bytes that are not what they
// were, says nothing of the disk.
func (p *Partition) readFailed(err error) error {
	if !errors.Is(err, partlog.ErrClosed) && !errors.Is(err, partlog.ErrCorruptBatch) {
		p.dir.fail(err)
	}
	return err
}
