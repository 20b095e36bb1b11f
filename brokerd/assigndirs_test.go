package brokerd

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// fakeAssignmentClient is a fake controller for AssignReplicas.
type fakeAssignmentClient struct {
	mu sync.Mutex
	// sizes and at record the requests. The first refuse requests fail. result returns the result for each replica.
	sizes  []int
	at     []time.Time
	refuse int
	result func(*controllerv1.ReplicaAssignmentToDirectory) *controllerv1.Error
}

func (d *fakeAssignmentClient) AssignReplicas(
	_ context.Context, req *controllerv1.AssignReplicasRequest,
) (*controllerv1.AssignReplicasResponse, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.sizes, d.at = append(d.sizes, len(req.GetReplicas())), append(d.at, time.Now())
	if d.refuse--; d.refuse >= 0 {
		return nil, errors.New("not now")
	}
	resp := &controllerv1.AssignReplicasResponse{}
	for _, r := range req.GetReplicas() {
		result := &controllerv1.AssignReplicaResult{TopicId: r.GetTopicId(), PartitionId: r.GetPartitionId()}
		if d.result != nil {
			result.Error = d.result(r)
		}
		resp.Replicas = append(resp.Replicas, result)
	}
	return resp, nil
}

// requests returns the size of each request received.
func (d *fakeAssignmentClient) requests() []int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.sizes)
}

// times returns the arrival time of each request.
func (d *fakeAssignmentClient) times() []time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.at)
}

// pendingAssignments is a fake list of misplaced replicas.
type pendingAssignments struct {
	mu   sync.Mutex
	list []replica.Place
}

func (s *pendingAssignments) add(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for range n {
		s.list = append(s.list,
			replica.Place{ID: fsm.PartitionID{Topic: fsm.UUID{1}, Partition: int32(len(s.list))}, Directory: fsm.UUID{15: 200}})
	}
}

func (s *pendingAssignments) misplaced() []replica.Place {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]replica.Place(nil), s.list...)
}

func (s *pendingAssignments) placed(gone ...replica.Place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.list[:0]
	for _, p := range s.list {
		if p != gone[0] {
			kept = append(kept, p)
		}
	}
	s.list = kept
}

// assigned runs an assigner with the given broker epoch.
func assigned(t *testing.T, desk *fakeAssignmentClient, epoch func() int64, during func(a *assigner, s *pendingAssignments)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &pendingAssignments{}
		a := &assigner{
			controller: desk, nodeID: 1, logger: hclog.NewNullLogger(), epoch: epoch,
			misplaced: s.misplaced, placed: s.placed, poke: make(chan struct{}, 1),
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { a.run(ctx) })
		during(a, s)
		cancel()
		running.Wait()
	})
}

func epoch7() int64 { return 7 }

func TestAssignmentsAreBatched(t *testing.T) {
	desk := &fakeAssignmentClient{}
	assigned(t, desk, epoch7, func(a *assigner, s *pendingAssignments) {
		for range 10 {
			s.add(500)
			a.nudge()
		}
		time.Sleep(time.Second)
		if len(desk.requests()) != 3 || desk.requests()[0] != assignBatchMax ||
			desk.requests()[1] != assignBatchMax || desk.requests()[2] != 500 || len(s.misplaced()) != 0 {
			t.Errorf("I20: requests of %v, %d left", desk.requests(), len(s.misplaced()))
		}
		a.nudge()
		time.Sleep(time.Second)
		if len(desk.requests()) != 3 {
			t.Errorf("asked about nothing: %v", desk.requests())
		}
	})
}

func TestAssignmentsAreRetriedWithBackoff(t *testing.T) {
	desk := &fakeAssignmentClient{refuse: 9}
	assigned(t, desk, epoch7, func(a *assigner, s *pendingAssignments) {
		s.add(1)
		a.nudge()
		time.Sleep(2 * time.Minute)
		if len(desk.times()) != 10 || len(s.misplaced()) != 0 {
			t.Fatalf("%d requests, %d left", len(desk.times()), len(s.misplaced()))
		}
		for i := 1; i < len(desk.times()); i++ {
			want := min(assignRetryMin<<(i-1), assignRetryMax)
			if got := desk.times()[i].Sub(desk.times()[i-1]); got != want {
				t.Errorf("pause %d is %s, want %s", i, got, want)
			}
		}
	})
}

// The exception is a replica that no longer belongs to the broker.
func TestARejectedAssignmentIsRetried(t *testing.T) {
	codes := []controllerv1.ErrorCode{
		controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED, controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_ID,
		controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
		controllerv1.ErrorCode_ERROR_CODE_NOT_LEADER_OR_FOLLOWER, controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
	}
	desk := &fakeAssignmentClient{result: func(r *controllerv1.ReplicaAssignmentToDirectory) *controllerv1.Error {
		return &controllerv1.Error{Code: codes[r.GetPartitionId()]}
	}}
	assigned(t, desk, epoch7, func(a *assigner, s *pendingAssignments) {
		s.add(len(codes))
		a.nudge()
		time.Sleep(time.Second)
		left := s.misplaced()
		if len(left) != 1 || left[0].ID.Partition != 4 || len(desk.requests()) < 2 || desk.requests()[1] != 1 {
			t.Errorf("left %v after requests of %v", left, desk.requests())
		}
	})
}

func TestAnUnregisteredBrokerSendsNoAssignments(t *testing.T) {
	var registered atomic.Bool
	desk := &fakeAssignmentClient{}
	epoch := func() int64 {
		if registered.Load() {
			return 7
		}
		return -1
	}
	assigned(t, desk, epoch, func(a *assigner, s *pendingAssignments) {
		s.add(1)
		a.nudge()
		time.Sleep(time.Minute)
		if len(desk.requests()) != 0 {
			t.Fatalf("told without a registration: %v", desk.requests())
		}
		synctest.Wait()
		registered.Store(true)
		a.nudge()
		time.Sleep(time.Second)
		if len(desk.requests()) != 1 {
			t.Errorf("requests of %v after the registration", desk.requests())
		}
	})
}
