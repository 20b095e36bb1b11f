package quorum_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// rejectedRequest runs a request that the controller always rejects with INVALID_REQUEST.
func rejectedRequest(t *testing.T, n *quorumtest.Node) error {
	t.Helper()
	reject := func(*fsm.Image, *controller.Env, int) controller.Decision[int] {
		return controller.Decision[int]{Refused: &controller.Refusal{Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST}}
	}
	_, _, err := active.Do(t.Context(), n.Loop(), reject, 0, nil, fsm.UUID{})
	return err
}

func TestRequestsThatChangeNothingDoNotGrowTheLog(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprintf("%d voters", voters), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := quorumtest.New(t, voters, nil)
				awaitRegistered(c)
				leader := c.Active()
				before, start := leader.Status().LastIndex, time.Now()
				for range 100 {
					if err := rejectedRequest(t, leader); !active.IsRefused(err, controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST) {
						t.Fatal(err)
					}
				}
				if took := time.Since(start); took > electionTimeout {
					t.Errorf("100 rejections took %s: they wait for periodic heartbeats", took)
				}
				conn := c.Conn("tool", leader.Addr)
				defer conn.Close()
				for _, n := range c.Others(leader) { // a lagging node repeats its registration
					known, _ := leader.Image().Controller(n.ID)
					req := &quorumv1.RegisterControllerRequest{Registration: known.Record()}
					if _, err := quorumv1.NewQuorumServiceClient(conn).RegisterController(t.Context(), req); err != nil {
						t.Fatal(err)
					}
				}
				if after := leader.Status().LastIndex; after != before {
					t.Errorf("the log grew from %d to %d entries", before, after)
				}
			})
		})
	}
}

// Responses to earlier heartbeats still arrive after the cut, as they do for a leader that wakes from a pause.
func TestLateHeartbeatResponsesDoNotProveLeadership(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		leader := c.Active()
		for _, n := range c.Others(leader) {
			c.Net.Delay(n.Name, leader.Name, 200*time.Millisecond)
		}
		time.Sleep(150 * time.Millisecond)
		for _, n := range c.Others(leader) {
			c.Net.Cut(leader.Name, n.Name)
		}
		if err := rejectedRequest(t, leader); !active.IsRefused(err, controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER) {
			t.Errorf("got %v, want NOT_CONTROLLER", err)
		}
	})
}
