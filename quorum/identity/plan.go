package identity

import (
	"fmt"
	"io"
	"net"
	"slices"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// votersMax bounds the voters of a plan; a quorum has 1, 3 or 5.
const votersMax = 15

// Plan is what init makes of the nodes.
type Plan struct {
	ID        string  `json:"plan_id"`
	ClusterID string  `json:"cluster_id"`
	Lineage   Lineage `json:"lineage"`
	Voters    []Voter `json:"voters"`
	// Snapshot that the lineage begins with; nil for init, whose lineage begins empty.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
}

// Lineage is the JSON form of an fsm.LineageID.
type Lineage struct {
	Number uint64 `json:"number"`
	UUID   string `json:"uuid"`
}

// Voter is an initial member of the quorum.
type Voter struct {
	NodeID      int32  `json:"node_id"`
	DirectoryID string `json:"directory_id"`
	Address     string `json:"address"`
}

// check tells whether the plan can be carried out at all.
func (p *Plan) check() error {
	if _, err := fsm.ParseUUID(p.ID); err != nil {
		return fmt.Errorf("plan id: %w", err)
	}
	if _, err := fsm.ParseUUID(p.ClusterID); err != nil {
		return fmt.Errorf("cluster id: %w", err)
	}
	if _, err := fsm.ParseUUID(p.Lineage.UUID); err != nil || p.Lineage.Number == 0 {
		return fmt.Errorf("lineage %d/%q is none", p.Lineage.Number, p.Lineage.UUID)
	}
	if n := len(p.Voters); n == 0 || n > votersMax {
		return fmt.Errorf("%d voters; a plan has 1 to %d", n, votersMax)
	}
	if p.Snapshot != nil {
		if err := p.Snapshot.check(); err != nil {
			return err
		}
	}
	return checkVoters(p.Voters)
}

func checkVoters(voters []Voter) error {
	nodes, directories, addresses := map[int32]bool{}, map[string]bool{}, map[string]bool{}
	for _, v := range voters {
		if v.NodeID < 0 {
			return fmt.Errorf("node id %d is negative", v.NodeID)
		}
		if _, err := fsm.ParseUUID(v.DirectoryID); err != nil {
			return fmt.Errorf("directory id of voter %d: %w", v.NodeID, err)
		}
		if _, _, err := net.SplitHostPort(v.Address); err != nil {
			return fmt.Errorf("address of voter %d: %w", v.NodeID, err)
		}
		switch {
		case nodes[v.NodeID]:
			return fmt.Errorf("node id %d is given twice", v.NodeID)
		case directories[v.DirectoryID]:
			return fmt.Errorf("directory %s is given twice", v.DirectoryID)
		case addresses[v.Address]:
			return fmt.Errorf("address %s is given twice", v.Address)
		}
		nodes[v.NodeID], directories[v.DirectoryID], addresses[v.Address] = true, true, true
	}
	return nil
}

// equal tells whether two plans are one: the same id and the same content.
func (p *Plan) equal(q *Plan) bool {
	return p.ID == q.ID && p.ClusterID == q.ClusterID && p.Lineage == q.Lineage && slices.Equal(p.Voters, q.Voters) &&
		(p.Snapshot == nil) == (q.Snapshot == nil) && (p.Snapshot == nil || p.Snapshot.equal(*q.Snapshot))
}

// LineageID that the plan begins.
func (p *Plan) LineageID() fsm.LineageID {
	uuid, err := fsm.ParseUUID(p.Lineage.UUID)
	if err != nil {
		return fsm.LineageID{} // check forbids it
	}
	return fsm.LineageID{Number: p.Lineage.Number, UUID: uuid}
}

// Voter finds a node in the plan.
func (p *Plan) Voter(nodeID int32) (Voter, bool) {
	i := slices.IndexFunc(p.Voters, func(v Voter) bool { return v.NodeID == nodeID })
	if i < 0 {
		return Voter{}, false
	}
	return p.Voters[i], true
}

// Peer is who the voter is for Raft.
func (v Voter) Peer() transport.PeerID {
	directory, err := fsm.ParseUUID(v.DirectoryID)
	if err != nil {
		return transport.PeerID{NodeID: v.NodeID} // check forbids it
	}
	return transport.PeerID{NodeID: v.NodeID, Directory: directory}
}

// Addresses of the voters, by peer.
func (p *Plan) Addresses() map[transport.PeerID]string {
	out := make(map[transport.PeerID]string, len(p.Voters))
	for _, v := range p.Voters {
		out[v.Peer()] = v.Address
	}
	return out
}

// createStore creates the Raft store in dir, with the plan's voters and first image.
func (p *Plan) createStore(dir string, pin raftstore.Pin, logger hclog.Logger) error {
	first := raftstore.Genesis{WriteImage: func(w io.Writer) error { return p.writeFirstImage(dir, w) }}
	for _, v := range p.Voters {
		first.Voters = append(first.Voters, v.Peer())
	}
	return raftstore.Create(dir, pin, first, logger)
}

// genesis is the image that every voter of a plan without a snapshot begins with.
func (p *Plan) genesis() (*fsm.Image, error) {
	lineage := p.LineageID()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId:          p.ClusterID,
		Lineage:            &metadatav1.LineageID{Number: lineage.Number, Uuid: lineage.UUID.Bytes()},
		NextMetadataOffset: 1,
	})
	if err != nil {
		return nil, fmt.Errorf("make the first image: %w", err)
	}
	return img, nil
}

// checkVoter tells whether this node may carry out the plan: it must be the voter that the plan means.
func (m *meta) checkVoter(p *Plan) error {
	voter, found := p.Voter(m.NodeID)
	if !found {
		return fmt.Errorf("node %d is not among the plan's voters", m.NodeID)
	}
	if voter.Peer() != m.self() {
		return fmt.Errorf("the plan means directory %s for node %d, this node's is %s", voter.DirectoryID, m.NodeID, m.Directory)
	}
	return nil
}

// writeFirstImage writes the image that every voter begins with: the plan's own snapshot, or that of an empty cluster.
func (p *Plan) writeFirstImage(dir string, to io.Writer) error {
	if p.Snapshot != nil {
		return copyStaged(dir, p, to)
	}
	img, err := p.genesis()
	if err != nil {
		return err
	}
	return fsm.WriteSnapshot(img, to)
}

// planBytesMax bounds a plan on the wire. Its JSON is at most six times as long, so that the files meta and plan, which
// hold it, stay below smallFileMax: a larger file would be refused at every later start.
const planBytesMax = 32 << 10

// PlanFromProto reads a plan from the wire.
func PlanFromProto(p *quorumv1.Plan) (Plan, error) {
	if size := proto.Size(p); size > planBytesMax {
		return Plan{}, fmt.Errorf("it has %d bytes, at most %d are allowed", size, planBytesMax)
	}
	id, err := fsm.UUIDFromBytes(p.GetPlanId())
	if err != nil {
		return Plan{}, fmt.Errorf("plan id: %w", err)
	}
	lineage, err := fsm.UUIDFromBytes(p.GetLineage().GetUuid())
	if err != nil {
		return Plan{}, fmt.Errorf("lineage: %w", err)
	}
	out := Plan{
		ID: id.String(), ClusterID: p.GetClusterId(),
		Lineage: Lineage{Number: p.GetLineage().GetNumber(), UUID: lineage.String()},
	}
	for _, v := range p.GetVoters() {
		directory, err := fsm.UUIDFromBytes(v.GetDirectoryId())
		if err != nil {
			return Plan{}, fmt.Errorf("directory id of voter %d: %w", v.GetNodeId(), err)
		}
		out.Voters = append(out.Voters, Voter{NodeID: v.GetNodeId(), DirectoryID: directory.String(), Address: v.GetAddress()})
	}
	if out.Snapshot, err = SnapshotFromProto(p.GetSnapshot()); err != nil {
		return Plan{}, err
	}
	return out, out.check()
}

// Proto writes the plan to the wire. The plan has passed check.
func (p *Plan) Proto() *quorumv1.Plan {
	if p == nil {
		return nil
	}
	out := &quorumv1.Plan{PlanId: uuidBytes(p.ID), ClusterId: p.ClusterID, Lineage: p.lineageProto(), Snapshot: p.Snapshot.toProto()}
	for _, v := range p.Voters {
		out.Voters = append(out.Voters, &quorumv1.Voter{NodeId: v.NodeID, DirectoryId: uuidBytes(v.DirectoryID), Address: v.Address})
	}
	return out
}

func (p *Plan) lineageProto() *metadatav1.LineageID {
	return &metadatav1.LineageID{Number: p.Lineage.Number, Uuid: uuidBytes(p.Lineage.UUID)}
}

// uuidBytes gives the bytes of a uuid that has passed check.
func uuidBytes(text string) []byte {
	uuid, err := fsm.ParseUUID(text)
	if err != nil {
		return nil
	}
	return uuid.Bytes()
}
