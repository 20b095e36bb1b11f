package membership

import (
	"fmt"
	"slices"
)

// CheckRemoval returns an error if removing nodeID would leave no healthy majority. Unless acceptNoMargin is set, it
// also rejects a removal that reduces [State.Margin] to zero. Removals that were accepted earlier count as done.
func (s State) CheckRemoval(nodeID int32, acceptNoMargin bool) error {
	before := s.withoutRemoved()
	after := before.WithTarget(ID{NodeID: nodeID}).withoutRemoved()
	voters, healthy := after.Voters(), after.Count(Member.healthyVoter)
	switch {
	case voters == 0:
		return fmt.Errorf("without node %d the quorum would have no voter; add another one first", nodeID)
	case voters == before.Voters():
		return nil // the node does not vote yet
	case after.Margin() < 0:
		return fmt.Errorf("without node %d, %d of %d voters would be healthy and %d are needed; start, replace or remove the failed voters first",
			nodeID, healthy, voters, after.majority())
	case after.Margin() == 0 && before.Margin() > 0 && !acceptNoMargin:
		return fmt.Errorf("without node %d, %d of %d voters would be healthy and one more failure would stop the quorum; add a voter first, or pass --accept-no-margin",
			nodeID, healthy, voters)
	}
	return nil
}

// withoutRemoved drops the members that leave without a replacement.
func (s State) withoutRemoved() State {
	return State{Members: slices.DeleteFunc(slices.Clone(s.Members), func(m Member) bool {
		_, stays := s.Target(m.NodeID)
		return !stays
	})}
}
