package live

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
)

func TestPartitionOnAFullDiskIsNotCalledHealthy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("orders", 1, 1, nil)
		cluster := inspect.New(configOf(c.Quorum))
		defer cluster.Close()
		v := NewView(cluster)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { v.Run(ctx) })
		time.Sleep(time.Minute)
		m, err := v.At(ctx, "")
		if err != nil {
			t.Fatal(err)
		}
		topic, holder := m.Summary().Topics[0], c.Partition("orders", 0).Leader
		for full, want := range map[int32]finding.Level{holder: finding.LevelWarning, 3 - holder: finding.LevelOK} {
			d := &Diagnosis{Report: &doctor.Report{
				Problems: []*finding.Finding{finding.New(finding.Disk, advice.Next("enlarge it"), "the disk is full").Of(full)},
			}, Time: time.Now()}
			d.situation, _ = v.situation()
			v.update(func() bool { v.diagnosis = d; return true })
			for _, got := range []past.Verdict{v.PartitionVerdict(m, topic, 0), v.TopicVerdict(m, topic, nil)} {
				if got.Level != want {
					t.Errorf("the replica is on broker %d, and broker %d is full: got %+v", holder, full, got)
				}
			}
		}
	})
}
