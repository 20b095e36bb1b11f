package main

import (
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
)

// announcesFollowerReads reports whether the brokers of a run register fsm.FeatureFollowerReads. The controller then
// raises the leader epoch whenever it removes one from an ISR.
func (s *Sim) announcesFollowerReads() bool { return s.opt.Seed%4 == 3 }

// readFollowers repeats a consumer's read on every follower, also on those that no leader would name (I32). It draws no
// random number, so it does not change a run.
func (s *Sim) readFollowers(id fsm.PartitionID, offset int64, committed bool) {
	for _, b := range s.brokers {
		h := b.replicas[id]
		if !b.up || b.frozen || h == nil || !h.solo.State().Follower {
			continue
		}
		f := replica.FetchPartition{ID: id, Offset: offset, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, MaxBytes: 1024}
		res := s.plant.readFollower(h, f, committed)
		if res.Err != nil {
			continue
		}
		s.stats.followerReads++
		if committed {
			s.txns.read(h, offset, res)
			continue
		}
		records, err := parse(res.Records)
		if err != nil {
			s.fail(16, "%s returned unreadable records: %v", h, err)
		}
		s.check.consumed(id, records)
	}
}

// readFollower serves a consumer on a follower.
func (p Plant) readFollower(h *hosted, f replica.FetchPartition, committed bool) replica.FetchResult {
	res := h.solo.ReadFollower(f, committed)
	if p == FollowerReadsAhead && res.Err == nil {
		info, err := h.log.Read(f.Offset, f.MaxBytes, h.log.EndOffset(), true)
		res.Records, res.Err = info.Records, err
	}
	return res
}
