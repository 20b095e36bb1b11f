package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// changePoll is the time between two status requests of AwaitQuorumChange.
const changePoll = 100 * time.Millisecond

// ErrChangeOverridden is returned by AwaitQuorumChange when a later request has set another target for the node id.
var ErrChangeOverridden = errors.New("a later request for the same node id has replaced this change")

// AwaitQuorumChange waits until the change that ChangeQuorum has accepted is done, and returns the resulting
// membership. progress may be nil; it receives each new reason for waiting.
//
// If ctx is done first, the error has the code REQUEST_TIMED_OUT and the change continues.
func (c *Client) AwaitQuorumChange(ctx context.Context, nodeID int32, accepted *quorumv1.ChangeQuorumResponse, progress func(string)) (*quorumv1.Membership, error) {
	reported := "no controller is active"
	for ctx.Err() == nil {
		st, err := c.ActiveStatus(ctx)
		if err != nil && ctx.Err() == nil {
			return nil, err
		}
		// A deposed controller may not have the change yet.
		if st.GetMembership() != nil && st.GetNextMetadataOffset() > accepted.GetMetadataOffset() {
			target, waiting := progressOf(st.GetMembership(), nodeID)
			switch {
			case !bytes.Equal(target, accepted.GetDirectoryId()):
				return nil, ErrChangeOverridden
			case waiting == "":
				return st.GetMembership(), nil
			case waiting != reported && progress != nil:
				progress(waiting)
			}
			reported = waiting
		}
		sleep.For(ctx, changePoll)
	}
	return nil, &Error{
		Code:    controllerv1.ErrorCode_ERROR_CODE_REQUEST_TIMED_OUT,
		Message: fmt.Sprintf("the change of node %d is not done yet, and continues in the background: %s", nodeID, reported),
	}
}

// progressOf returns the target directory of a node id, and why the change is not done. The target's own reason comes
// first, because the old directory waits for it.
func progressOf(s *quorumv1.Membership, nodeID int32) (target []byte, waiting string) {
	for _, m := range s.GetMembers() {
		if m.GetNodeId() != nodeID {
			continue
		}
		if !m.GetLeaving() {
			target = m.GetDirectoryId()
		}
		if m.GetWaiting() != "" && (waiting == "" || !m.GetLeaving()) {
			waiting = m.GetWaiting()
		}
	}
	return target, waiting
}

// LearnControllers adds the addresses of the quorum nodes that are registered in img. A running broker can then find the
// quorum after all its bootstrap servers were replaced.
func (c *Client) LearnControllers(img *fsm.Image) {
	for node := range img.Controllers() {
		if len(node.Listeners) > 0 {
			c.addAddress(node.Listeners[0].Address())
		}
	}
}
