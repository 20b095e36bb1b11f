package identity

import (
	"errors"
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/transport"
)

// checkJoin validates a join plan. Its voters may share a node id or an address, because the quorum may be in the
// middle of another replacement.
func (p *Plan) checkJoin() error {
	if p.Snapshot != nil {
		return errors.New("a join plan cannot have a snapshot")
	}
	if p.ID != p.Join.DirectoryID {
		return fmt.Errorf("the id of a join plan must be the new node's directory id %s, not %s", p.Join.DirectoryID, p.ID)
	}
	seen := map[string]bool{}
	for _, v := range append([]Voter{*p.Join}, p.Voters...) {
		if err := checkVoters([]Voter{v}); err != nil {
			return err
		}
		if seen[v.DirectoryID] {
			return fmt.Errorf("directory %s is given twice", v.DirectoryID)
		}
		seen[v.DirectoryID] = true
	}
	return nil
}

// sameJoin reports whether both plans join the same directory to the same quorum. Their voters may differ, because a
// later controller repeats the plan with the voters that it has then.
func (p *Plan) sameJoin(q *Plan) bool {
	return p.Join != nil && q.Join != nil && p.ID == q.ID && p.ClusterID == q.ClusterID && p.Lineage == q.Lineage
}

// AddressOf returns the address that the plan has for a voter or for the joining node, or "".
func (p *Plan) AddressOf(peer transport.PeerID) string {
	if p.Join != nil && p.Join.Peer() == peer {
		return p.Join.Address
	}
	return p.Addresses()[peer]
}

func joinFromProto(j *quorumv1.PlanJoin) (*Voter, error) {
	if j == nil {
		return nil, nil
	}
	directory, err := fsm.UUIDFromBytes(j.GetDirectoryId())
	if err != nil {
		return nil, fmt.Errorf("directory id of the joining node: %w", err)
	}
	return &Voter{NodeID: j.GetNodeId(), DirectoryID: directory.String(), Address: j.GetAddress()}, nil
}

func (p *Plan) joinProto() *quorumv1.PlanJoin {
	if p.Join == nil {
		return nil
	}
	return &quorumv1.PlanJoin{NodeId: p.Join.NodeID, DirectoryId: uuidBytes(p.Join.DirectoryID), Address: p.Join.Address}
}
