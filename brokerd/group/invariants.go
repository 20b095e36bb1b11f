package group

import (
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/internal/invariants"
)

// assertCommitted checks that the high watermark has passed an append whose offsets are about to become visible. If
// leadership has moved in the meantime, the high watermark is unknown and nothing is checked.
func (s *shard) assertCommitted(a replica.Appended) {
	high, err := s.replicas.ListOffset(s.id, replica.ListOffsetQuery{CurrentLeaderEpoch: s.leaderEpoch, Timestamp: replica.TimestampLatest})
	if err == nil && high.Offset <= a.LastOffset {
		invariants.Failf(23, "commit at offset %d acknowledged with high watermark %d", a.LastOffset, high.Offset)
	}
}
