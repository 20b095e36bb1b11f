package shard

import (
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/invariants"
)

// assertCommitted checks that the high watermark has passed an append whose records are about to become visible. If
// leadership has moved in the meantime, the high watermark is unknown and nothing is checked.
func (s *Shard) assertCommitted(a replica.Appended) {
	high, err := s.cfg.Replicas.ListOffset(s.id,
		replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampLatest})
	if err == nil && high.Offset <= a.LastOffset {
		invariants.Failf(23, "commit at offset %d acknowledged with high watermark %d", a.LastOffset, high.Offset)
	}
}
