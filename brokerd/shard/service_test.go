package shard

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// sleeper is a machine that starts a job for each call, and responds when the job has finished.
type sleeper struct {
	counter
	images, jobs int
}

func (*sleeper) Next() time.Time { return time.Time{} }

func (s *sleeper) SetImage(time.Time, *fsm.Image) (e machine.Effects) { s.images++; return e }

func (*sleeper) Handle(_ time.Time, c *machine.Call) machine.Effects {
	return machine.Effects{Jobs: []machine.Job{c}}
}

func (s *sleeper) CompleteJob(_ time.Time, j machine.Job) machine.Effects {
	s.jobs++
	return machine.Effects{Replies: []machine.Reply{
		{To: j.(*machine.Call), Response: &kmsg.InitProducerIDResponse{ProducerID: int64(s.images)}},
	}}
}

func TestJobsRunBesideTheMachineAndEndWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &sleeper{}
		set := NewSet(Config{
			Replicas: &shortLog{}, Logger: hclog.NewNullLogger(),
			NewMachine: func(fsm.PartitionID, int32) machine.Machine { return m },
			RunJob: func(ctx context.Context, _ machine.Job) {
				select {
				case <-ctx.Done():
				case <-time.After(time.Minute):
				}
			},
			Refuse: func(_ kmsg.Request, err *kerr.Error) kmsg.Response {
				return &kmsg.InitProducerIDResponse{ErrorCode: err.Code}
			},
		})
		set.Lead(fsm.UUID{1}, 1, map[int32]int32{0: 1})
		synctest.Wait()
		s, begun, responses := set.All()[0], time.Now(), make(chan *kmsg.InitProducerIDResponse)
		submit := func() { responses <- s.Submit(t.Context(), machine.Call{}).(*kmsg.InitProducerIDResponse) }
		set.image.Store(&fsm.Image{})
		go submit()
		go submit()
		if a, b := <-responses, <-responses; a.ProducerID != 1 || b.ProducerID != 1 || time.Since(begun) != time.Minute {
			t.Errorf("two jobs took %s and saw %d and %d images, want a minute and one image",
				time.Since(begun), a.ProducerID, b.ProducerID)
		}
		go submit()
		synctest.Wait()
		set.Close()
		if r := <-responses; r.ErrorCode != kerr.NotCoordinator.Code || m.jobs != 2 || time.Since(begun) != time.Minute {
			t.Errorf("after Close: error code %d, %d jobs completed, %s passed", r.ErrorCode, m.jobs, time.Since(begun))
		}
	})
}
