package identity

import (
	"errors"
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

// votersMax limits the voters of a plan. A typical quorum has 1, 3 or 5.
const votersMax = 15

// Plan describes the quorum that an init or restore creates. All voters get the same plan.
type Plan struct {
	ID        string  `json:"plan_id"`
	ClusterID string  `json:"cluster_id"`
	Lineage   Lineage `json:"lineage"`
	Voters    []Voter `json:"voters"`
	// Level is the first image's level of skiff.version.
	Level int32 `json:"level,omitempty"`
	// Snapshot is the first image of a restore. It is nil for init.
	Snapshot *Snapshot `json:"snapshot,omitempty"`
	// Join is set if the plan adds this one node to a running quorum. Voters are then the voters at that time.
	Join *Voter `json:"join,omitempty"`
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

// check validates the plan.
func (p *Plan) check() error {
	if _, err := fsm.ParseUUID(p.ID); err != nil {
		return fmt.Errorf("plan id: %w", err)
	}
	if _, err := fsm.ParseUUID(p.ClusterID); err != nil {
		return fmt.Errorf("cluster id: %w", err)
	}
	if _, err := fsm.ParseUUID(p.Lineage.UUID); err != nil || p.Lineage.Number == 0 {
		return fmt.Errorf("invalid lineage %d/%q", p.Lineage.Number, p.Lineage.UUID)
	}
	if err := fsm.CheckReadable(p.Level); err != nil {
		return fmt.Errorf("the plan %w", err)
	}
	if n := len(p.Voters); n == 0 || n > votersMax {
		return fmt.Errorf("the plan has %d voters, want 1 to %d", n, votersMax)
	}
	if p.Snapshot != nil {
		if err := p.Snapshot.check(); err != nil {
			return err
		}
	}
	if p.Join != nil {
		return p.checkJoin()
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

func (p *Plan) equal(q *Plan) bool {
	if p.Join != nil || q.Join != nil {
		return p.sameJoin(q)
	}
	return p.ID == q.ID && p.ClusterID == q.ClusterID && p.Lineage == q.Lineage &&
		p.Level == q.Level && slices.Equal(p.Voters, q.Voters) &&
		(p.Snapshot == nil) == (q.Snapshot == nil) && (p.Snapshot == nil || p.Snapshot.equal(*q.Snapshot))
}

// LineageID returns the lineage that the plan starts.
func (p *Plan) LineageID() fsm.LineageID {
	uuid, err := fsm.ParseUUID(p.Lineage.UUID)
	if err != nil {
		return fsm.LineageID{} // unreachable after check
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

// Peer returns the voter's Raft identity.
func (v Voter) Peer() transport.PeerID {
	directory, err := fsm.ParseUUID(v.DirectoryID)
	if err != nil {
		return transport.PeerID{NodeID: v.NodeID} // unreachable after check
	}
	return transport.PeerID{NodeID: v.NodeID, Directory: directory}
}

// Addresses returns the voters' initial addresses.
func (p *Plan) Addresses() map[transport.PeerID]string {
	out := make(map[transport.PeerID]string, len(p.Voters))
	for _, v := range p.Voters {
		out[v.Peer()] = v.Address
	}
	return out
}

// createStore creates the Raft store in dir, with the plan's voters and first image.
func (p *Plan) createStore(dir string, pin raftstore.Pin, logger hclog.Logger) error {
	first := raftstore.Genesis{Seed: p.Join != nil, WriteImage: func(w io.Writer) error { return p.writeFirstImage(dir, w) }}
	for _, v := range p.Voters {
		first.Voters = append(first.Voters, v.Peer())
	}
	return raftstore.Create(dir, pin, first, logger)
}

// genesis returns the first image of a new cluster.
func (p *Plan) genesis() (*fsm.Image, error) {
	lineage := p.LineageID()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId:          p.ClusterID,
		Lineage:            &metadatav1.LineageID{Number: lineage.Number, Uuid: lineage.UUID.Bytes()},
		NextMetadataOffset: 1,
		Level:              p.Level,
	})
	if err != nil {
		return nil, fmt.Errorf("create the first image: %w", err)
	}
	return img, nil
}

// checkVoter checks that the plan lists this node with this directory.
func (m *meta) checkVoter(p *Plan) error {
	voter, found := p.Voter(m.NodeID)
	if p.Join != nil {
		voter, found = *p.Join, p.Join.NodeID == m.NodeID
	}
	if !found {
		return fmt.Errorf("node %d is not among the plan's voters", m.NodeID)
	}
	if voter.Peer() != m.self() {
		return fmt.Errorf("the plan expects directory id %s for node %d, but the node has %s",
			voter.DirectoryID, m.NodeID, m.Directory)
	}
	return nil
}

// writeFirstImage writes the staged snapshot for a restore, or an empty cluster's image for init and join.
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

// planBytesMax limits a plan's wire size. Its JSON is at most six times as long, which keeps the meta and plan files
// below fileBytesMax. The node could not restart with a larger file.
const planBytesMax = 32 << 10

// PlanFromProto converts and validates a plan.
func PlanFromProto(p *quorumv1.Plan) (Plan, error) {
	if size := proto.Size(p); size > planBytesMax {
		return Plan{}, fmt.Errorf("size of %d bytes exceeds the limit of %d", size, planBytesMax)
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
		ID: id.String(), ClusterID: p.GetClusterId(), Level: p.GetLevel(),
		Lineage: Lineage{Number: p.GetLineage().GetNumber(), UUID: lineage.String()},
	}
	for _, v := range p.GetVoters() {
		directory, err := fsm.UUIDFromBytes(v.GetDirectoryId())
		if err != nil {
			return Plan{}, fmt.Errorf("directory id of voter %d: %w", v.GetNodeId(), err)
		}
		out.Voters = append(out.Voters,
			Voter{NodeID: v.GetNodeId(), DirectoryID: directory.String(), Address: v.GetAddress()})
	}
	if out.Snapshot, err = SnapshotFromProto(p.GetSnapshot()); err != nil {
		return Plan{}, err
	}
	if out.Join, err = joinFromProto(p.GetJoin()); err != nil {
		return Plan{}, err
	}
	return out, out.check()
}

// Proto converts a valid plan to its wire form. It returns nil for nil.
func (p *Plan) Proto() *quorumv1.Plan {
	if p == nil {
		return nil
	}
	out := &quorumv1.Plan{PlanId: uuidBytes(p.ID), ClusterId: p.ClusterID, Lineage: p.lineageProto(), Level: p.Level, Snapshot: p.Snapshot.toProto()}
	out.Join = p.joinProto()
	for _, v := range p.Voters {
		out.Voters = append(out.Voters,
			&quorumv1.Voter{NodeId: v.NodeID, DirectoryId: uuidBytes(v.DirectoryID), Address: v.Address})
	}
	return out
}

func (p *Plan) lineageProto() *metadatav1.LineageID {
	return &metadatav1.LineageID{Number: p.Lineage.Number, Uuid: uuidBytes(p.Lineage.UUID)}
}

// uuidBytes decodes a UUID that has already been validated.
func uuidBytes(text string) []byte {
	uuid, err := fsm.ParseUUID(text)
	if err != nil {
		return nil
	}
	return uuid.Bytes()
}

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
