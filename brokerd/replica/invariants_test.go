package replica

import (
	"errors"
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/invariants"
)

// leaderAtOffset10 returns the leader of an empty log that starts at offset 10.
// Broker 2 is in sync, and broker 3 is not.
func leaderAtOffset10(t *testing.T) *Partition {
	t.Helper()
	log, err := partlog.Open("/a-0", partlog.Options{FS: partlogtest.New()})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(log.TruncateFullyAndStartAt(10), log.AssignEpoch(1, 10)); err != nil {
		t.Fatal(err)
	}
	p := newPartition(fsm.PartitionID{}, "a", log, 10)
	p.newView = func(topicconfig.Settings) view { return view{minISR: 2} }
	p.leaderEpoch, p.partitionEpoch = 1, 0
	p.leader = newLeader(1, 1, committed{replicas: []int32{1, 2, 3}, isr: []int32{1, 2}}, 10, 10, time.Time{})
	p.leader.followers[2].end = 10
	return p
}

func TestAssertionsFire(t *testing.T) {
	for invariant, corrupt := range map[int]func(*Partition){
		12: func(p *Partition) { p.leader.followers[2].end = 9 },
		13: func(p *Partition) { p.leader.isr.committed = []int32{1} },
		14: func(p *Partition) { p.leaderEpoch++ },
		15: func(p *Partition) { p.leader.isr = p.leader.isr.expand(3) },
		16: func(p *Partition) { p.leader.high = 11 },
		17: func(p *Partition) {
			if _, err := p.log.AppendAsFollower(records(t, 10, 1, 1), 1); err != nil {
				t.Fatal(err)
			}
			p.settings.Durable, p.leader.high, p.leader.followers[2].end = true, 11, 11
		},
		19: func(p *Partition) { p.partitionEpoch++ },
		25: func(p *Partition) { p.leader.stable = 11 },
	} {
		p := leaderAtOffset10(t)
		check := func() {
			p.assertLeader(9)
			p.assertAcknowledged(Appended{LastOffset: 9})
		}
		check()
		corrupt(p)
		invariants.Expect(t, invariant, check)
	}
	p := leaderAtOffset10(t)
	invariants.Expect(t, 12, func() { p.assertLeader(11) })
	invariants.Expect(t, 13, func() { p.assertAcknowledged(Appended{LastOffset: 10}) })
}
