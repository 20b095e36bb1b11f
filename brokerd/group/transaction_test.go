package group

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

var onlyPartition = fsm.PartitionID{Topic: fsm.UUID{1}}

// commitInTransaction commits an offset of group g for foo-0.
func commitInTransaction(t *testing.T, c *Coordinator, producer, offset int64) *kerr.Error {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.Version, req.Group, req.ProducerID = 5, "g", producer
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{
		{Topic: "foo", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}},
	}
	resp := c.Handle(t.Context(), "g", machine.Call{Request: &state.TxnCommit{TxnOffsetCommitRequest: req}})
	return refusal(resp.(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode)
}

func commitMarker(t *testing.T, c *Coordinator, producer int64, leaderEpoch int32) *kerr.Error {
	return c.WriteMarker(t.Context(), onlyPartition, recordbatch.Marker{ProducerID: producer, Commit: true},
		replica.MarkerOptions{LeaderEpoch: leaderEpoch})
}

func mustSucceed(t *testing.T, refusal *kerr.Error) {
	t.Helper()
	if refusal != nil {
		t.Errorf("refused: %v", refusal)
	}
}

// I29: the next coordinator loads decided and undecided transactions.
func TestPendingOffsetsSurviveAFailover(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		mustSucceed(t, commitInTransaction(t, c, 1, 5))
		mustSucceed(t, commitMarker(t, c, 1, 1))
		mustSucceed(t, commitInTransaction(t, c, 1, 6))
		l.change(func() { l.epoch = 2 })
		c.shards.Lead(fsm.UUID{1}, 1, map[int32]int32{0: 2})
		synctest.Wait()
		if err := commitMarker(t, c, 1, 1); err != kerr.NotLeaderForPartition {
			t.Errorf("a marker for the previous leader epoch got %v", err)
		}
		wantOffset(t, c, "g", 5)
		mustSucceed(t, commitMarker(t, c, 1, 2))
		wantOffset(t, c, "g", 6)
		if used := c.Stats().MemberBytes; used > 1<<10 {
			t.Errorf("%d bytes of the budget are still in use", used)
		}
	})
}

// I28: a repeated marker belongs to the previous transaction.
func TestARepeatedMarkerLeavesOffsetsPending(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		mustSucceed(t, commitInTransaction(t, c, 1, 5))
		l.change(func() { l.repeats = true })
		mustSucceed(t, commitMarker(t, c, 1, 1))
		wantOffset(t, c, "g", -1)
	})
}

// Each write of a round has its own outcome and offset, and a fenced producer does not disturb the others.
func TestARoundOfSeveralBatchesWaitsOnce(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, l *fakeLog) {
		l.change(func() { l.held, l.fenced = true, 2 })
		var waiting sync.WaitGroup
		for i, step := range []struct {
			write func() *kerr.Error
			want  *kerr.Error
		}{
			{write: func() *kerr.Error { return commit(t, c, "first round", 1) }},
			{write: func() *kerr.Error { return commitInTransaction(t, c, 1, 5) }},
			{write: func() *kerr.Error { return commitInTransaction(t, c, 2, 6) }, want: kerr.InvalidProducerEpoch},
			{write: func() *kerr.Error { return commit(t, c, "g", 7) }},
			{write: func() *kerr.Error { return commit(t, c, "other", 8) }},
			{write: func() *kerr.Error { return commitMarker(t, c, 1, 1) }},
		} {
			waiting.Go(func() {
				if err := step.write(); err != step.want {
					t.Errorf("write %d got %v, want %v", i, err, step.want)
				}
			})
			synctest.Wait()
		}
		l.change(func() { l.held = false })
		waiting.Wait()
		wantOffset(t, c, "g", 7)
		if l.appends != 4 || l.waits != 2 {
			t.Errorf("%d record batches and %d waits, want 4 and 2", l.appends, l.waits)
		}
	})
}

// I20: pending offsets count against the budget, and a marker returns them.
func TestPendingOffsetsAreBounded(t *testing.T) {
	within(t, func(t *testing.T, c *Coordinator, _ *fakeLog) {
		c.budget.limit = 64 << 10
		producer := int64(1)
		for ; producer < 100 && commitInTransaction(t, c, producer, 5) == nil; producer++ {
		}
		if err, used := commitInTransaction(t, c, producer,
			5), c.Stats().MemberBytes; err != kerr.CoordinatorNotAvailable || used > 32<<10 {
			t.Errorf("producer %d got %v with %d bytes in use", producer, err, used)
		}
		mustSucceed(t, commitMarker(t, c, 1, 1))
		mustSucceed(t, commitInTransaction(t, c, producer, 5))
		c.Close()
		if used := c.Stats().MemberBytes; used != 0 {
			t.Errorf("%d bytes are in use after the shard has stopped", used)
		}
	})
}
