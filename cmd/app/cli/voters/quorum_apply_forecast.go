package voters

import (
	"context"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/membership"
)

// applyForecast checks the steps of apply that depend on earlier steps. The controller cannot check them, because a dry
// run executes no step. The forecast assumes that every new node catches up, and that no voter fails or returns.
type applyForecast struct {
	state membership.State
	// changed is true once state differs from the controller's.
	changed bool
}

func newApplyForecast(current *quorumv1.Membership) *applyForecast {
	p := &applyForecast{}
	for _, m := range current.GetMembers() {
		member := membership.Member{ID: memberID(m.GetNodeId(),
			m.GetDirectoryId()), Role: membership.Learner, Leaving: m.GetLeaving(), Healthy: m.GetHealthy()}
		if m.GetRole() == quorumv1.MemberRole_MEMBER_ROLE_VOTER {
			member.Role = membership.Voter
		}
		p.state.Members = append(p.state.Members, member)
	}
	return p
}

func memberID(nodeID int32, directory []byte) membership.ID {
	var id fsm.UUID
	copy(id[:], directory)
	return membership.ID{NodeID: nodeID, Directory: id}
}

// add records additions and replacements that the controller has checked one by one.
func (p *applyForecast) add(changes []*quorumChange) error {
	for _, c := range changes {
		id := memberID(c.req.GetNodeId(), c.resp.GetDirectoryId())
		_, known := p.state.Target(id.NodeID)
		if !known && p.state.Count(func(m membership.Member) bool { return !m.Leaving }) >= controller.MaxVoters {
			return c.refusal(fmt.Errorf("the quorum would exceed its limit of %d voters; change fewer nodes at once",
				controller.MaxVoters))
		}
		p.drop(id.NodeID)
		p.state.Members = append(p.state.Members, membership.Member{ID: id, Role: membership.Voter, Healthy: true})
	}
	return nil
}

// remove checks and records a removal.
func (p *applyForecast) remove(ctx context.Context, removal *quorumChange) error {
	id := removal.req.GetNodeId()
	if !p.changed { // the controller also checks the level, and confirms the voters' health
		if err := removal.send(ctx); err != nil {
			return err
		}
		*p = *newApplyForecast(removal.resp.GetNow())
	} else if err := p.state.CheckRemoval(id, removal.req.GetAcceptNoMargin()); err != nil {
		return removal.refusal(err)
	}
	p.drop(id)
	return nil
}

func (p *applyForecast) drop(nodeID int32) {
	p.state.Members = slices.DeleteFunc(p.state.Members, func(m membership.Member) bool { return m.NodeID == nodeID })
	p.changed = true
}

// refusal returns the exit error that the controller's refusal of the change would cause.
func (q *quorumChange) refusal(cause error) error {
	return q.exitError(&client.Error{Code: controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, Message: cause.Error()})
}
