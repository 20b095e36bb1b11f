package shard

import (
	"testing"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/invariants"
)

// highWatermark10 is a partition with the high watermark 10.
type highWatermark10 struct{ Replicas }

func (highWatermark10) ListOffset(fsm.PartitionID, replica.ListOffsetQuery) (replica.ListOffsetResult, error) {
	return replica.ListOffsetResult{Offset: 10}, nil
}

func TestAssertionsFire(t *testing.T) {
	s := &Shard{cfg: &Config{Replicas: highWatermark10{}}}
	s.assertCommitted(replica.Appended{LastOffset: 9})
	invariants.Expect(t, 23, func() { s.assertCommitted(replica.Appended{LastOffset: 10}) })
}
