package inspect

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Node is one quorum node.
type Node struct {
	ID             int32  `json:"id"`
	Address        string `json:"address"`
	State          string `json:"state"`
	Term           uint64 `json:"term"`
	LeaderID       int32  `json:"leader_id"`
	LastLogIndex   uint64 `json:"last_log_index"`
	CommitIndex    uint64 `json:"commit_index"`
	AppliedIndex   uint64 `json:"applied_index"`
	SnapshotIndex  uint64 `json:"snapshot_index"`
	Lineage        string `json:"lineage"`
	MetadataOffset int64  `json:"metadata_offset"`
	Epoch          int64  `json:"controller_epoch"`
	Digest         string `json:"digest"`
	Active         bool   `json:"active"`
	Ready          bool   `json:"ready"`
	Trouble        string `json:"trouble"`
	// Role is voter, learner or joining. It is empty for a node outside the quorum.
	Role string `json:"role"`
	// Behind and LastHeardMs are the fields of [quorumv1.Member]. They are nil without an active controller.
	Behind      *uint64 `json:"behind,omitempty"`
	LastHeardMs *int64  `json:"last_heard_ms,omitempty"`
	// Build is the node's release.
	Build string `json:"build"`
	// Unconfirmed is set between a restore and `skiff quorum confirm`.
	Unconfirmed bool `json:"unconfirmed"`
	// DiskLow is set if the disk is nearly full.
	DiskLow bool `json:"disk_low"`
	// Frozen is set if the node has stopped applying metadata. Trouble has the reason.
	Frozen bool `json:"-"`
	// The remaining fields are used only for the diagnosis.
	Cluster   string  `json:"-"`
	Directory string  `json:"-"`
	Voters    []Voter `json:"-"`
	learners  []Voter
	LineageID fsm.LineageID `json:"-"`
	Response  NodeResponse  `json:"-"`
}

// QuorumStatus is what the quorum nodes report.
type QuorumStatus struct {
	ClusterID string `json:"cluster_id"`
	ActiveID  int32  `json:"active_id"`
	Nodes     []Node `json:"nodes"`
	// Tolerance and Changes come from the active controller.
	Tolerance *VoterSet      `json:"tolerance,omitempty"`
	Changes   []MemberChange `json:"changes,omitempty"`
}

// lineageText formats a lineage, and the zero value as "".
func lineageText(id fsm.LineageID) string {
	if id == (fsm.LineageID{}) {
		return ""
	}
	return id.String()
}

// Node states besides Raft's own.
const (
	// NodeUnreachable means that the node did not respond.
	NodeUnreachable = "unreachable"
	// NodeDead means that the connection was refused: the machine is up, but the process is not.
	NodeDead = "dead"
	// NodePrepared means that an init or a restore has started on the node, but is not committed.
	NodePrepared = "prepared"
)

// Silent reports whether the node failed to respond.
func (n Node) Silent() bool { return n.State == NodeUnreachable || n.State == NodeDead }

// FetchQuorum queries the nodes at the known addresses, and then any other voters that they list.
func FetchQuorum(ctx context.Context, c *client.Client, known []string) QuorumStatus {
	return collectQuorumStatus(known, func(list []string) []NodeResponse { return FetchNodeStatuses(ctx, c.QuorumStatus, list) })
}

// QuorumStatus is like FetchQuorum, but also returns nodes of other clusters, so that a diagnosis can name them.
// Each round of requests takes at most timeout.
func (c *Cluster) QuorumStatus(ctx context.Context, timeout time.Duration) QuorumStatus {
	return collectQuorumStatus(c.cfg.Controllers, func(list []string) []NodeResponse {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return FetchNodeStatuses(ctx, c.quorum.AnyClusterStatus, list)
	})
}

// commonCluster returns the cluster id of most of the initialised nodes, or "" if there is none.
func commonCluster(results []NodeResponse) (common string) {
	counts := make(map[string]int)
	for _, r := range results {
		if id := r.Status.GetPlan().GetClusterId(); r.Status.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED {
			if counts[id]++; counts[id] > counts[common] || counts[id] == counts[common] && r.Status.GetActive() {
				common = id
			}
		}
	}
	return common
}

// isForeign reports whether a node belongs to another cluster than most nodes.
func (s QuorumStatus) isForeign(st *quorumv1.StatusResponse) bool {
	id := st.GetPlan().GetClusterId()
	return id != "" && s.ClusterID != "" && id != s.ClusterID
}

// collectQuorumStatus calls fetch until the responses name no further address.
func collectQuorumStatus(known []string, fetch func([]string) []NodeResponse) QuorumStatus {
	result := QuorumStatus{ActiveID: -1}
	asked := make(map[string]bool)
	ids := make(map[string]int32) // node ids by address, from the voter lists
	seen := make(map[string]bool) // directory ids of the nodes that have responded
	for len(known) > 0 {
		results := fetch(known)
		result.ClusterID = cmp.Or(result.ClusterID, commonCluster(results))
		for _, a := range known {
			asked[a] = true
		}
		known = nil
		for _, a := range results {
			if a.Status != nil && seen[string(a.Status.GetDirectoryId())] {
				continue // a second address of the same node
			}
			result.add(a)
			if a.Status == nil {
				continue
			}
			seen[string(a.Status.GetDirectoryId())] = true
			if result.isForeign(a.Status) {
				continue // its voters are not ours
			}
			for _, v := range slices.Concat(a.Status.GetVoters(), a.Status.GetLearners()) {
				ids[v.GetAddress()] = v.GetNodeId()
				if address := v.GetAddress(); address != "" && !asked[address] && !slices.Contains(known, address) {
					known = append(known, address)
				}
			}
		}
	}
	result.identify(ids)
	result.dropOldAddresses()
	result.assignRoles()
	slices.SortFunc(result.Nodes, func(a, b Node) int {
		if a.ID != b.ID {
			return int(a.ID) - int(b.ID)
		}
		return strings.Compare(a.Address, b.Address)
	})
	return result
}

// identify fills in the ids of unreachable nodes from the other nodes' voter lists.
func (s *QuorumStatus) identify(ids map[string]int32) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if id, ok := ids[n.Address]; ok && n.Silent() {
			n.ID = id
		}
	}
}

// dropOldAddresses removes unreachable addresses of nodes that responded at another address.
func (s *QuorumStatus) dropOldAddresses() {
	here := make(map[int32]bool)
	for _, n := range s.Nodes {
		here[n.ID] = here[n.ID] || n.ID >= 0 && n.Reachable()
	}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n Node) bool { return n.Silent() && here[n.ID] })
}

// NodeResponse is the response or the error from one address.
type NodeResponse struct {
	Address string
	Status  *quorumv1.StatusResponse
	Err     error
	// Sent and Received are the times of the request and the response.
	Sent, Received time.Time
}

// FetchNodeStatuses calls ask for all addresses at once.
func FetchNodeStatuses(ctx context.Context, ask func(context.Context, string) (*quorumv1.StatusResponse, error), list []string) []NodeResponse {
	results := make([]NodeResponse, len(list))
	var all sync.WaitGroup
	for i, address := range list {
		all.Go(func() {
			sent := time.Now()
			status, err := ask(ctx, address)
			results[i] = NodeResponse{Address: address, Status: status, Err: err, Sent: sent, Received: time.Now()}
		})
	}
	all.Wait()
	return results
}

// add appends one node.
func (s *QuorumStatus) add(a NodeResponse) {
	if a.Status == nil {
		n := Node{ID: -1, Address: a.Address, State: NodeUnreachable, LeaderID: -1, Trouble: client.Reason(a.Err), Response: a}
		if client.DialFailureOf(a.Err) == quorumv1.DialFailure_DIAL_FAILURE_REFUSED {
			n.State = NodeDead
		}
		s.Nodes = append(s.Nodes, n)
		return
	}
	st := a.Status
	n := Node{
		ID: st.GetNodeId(), Address: a.Address, State: st.GetRaftState(), Term: st.GetTerm(), LeaderID: st.GetLeaderId(),
		LastLogIndex: st.GetLastLogIndex(), CommitIndex: st.GetCommitIndex(), AppliedIndex: st.GetAppliedIndex(),
		SnapshotIndex:  st.GetSnapshotIndex(),
		MetadataOffset: max(0, st.GetNextMetadataOffset()-1), Epoch: st.GetControllerEpoch(),
		Digest: hex.EncodeToString(st.GetDigest()), Active: st.GetActive() && !s.isForeign(st),
		Ready: st.GetReady(), Trouble: st.GetNotReadyReason(),
		Unconfirmed: st.GetUnconfirmed(), DiskLow: st.GetDiskLow(), Build: st.GetBuild(),
		Cluster: st.GetPlan().GetClusterId(), Directory: DirectoryText(st.GetDirectoryId()), Voters: votersOf(st.GetVoters()),
		learners: votersOf(st.GetLearners()), Response: a,
	}
	if n.State == "" {
		n.State = strings.ToLower(strings.TrimPrefix(st.GetState().String(), "NODE_STATE_"))
	}
	if uuid, err := fsm.UUIDFromBytes(st.GetLineage().GetUuid()); err == nil {
		n.LineageID = fsm.LineageID{Number: st.GetLineage().GetNumber(), UUID: uuid}
		n.Lineage = lineageText(n.LineageID)
	}
	if frozen := st.GetFrozen(); frozen != "" {
		n.Trouble, n.Frozen = frozen, true
	}
	if n.Active {
		s.ActiveID = n.ID
		s.setMembership(st.GetMembership())
	}
	if s.ClusterID == "" {
		s.ClusterID = st.GetPlan().GetClusterId()
	}
	s.Nodes = append(s.Nodes, n)
}

// Voter is an entry of the quorum's voter list.
type Voter struct {
	ID        int32
	Directory string
	Address   string
}

// Reachable reports whether the node has returned its status.
func (n Node) Reachable() bool { return !n.Silent() }

// Reference returns the node to take the voter list from, or nil if no initialised node responded. It prefers the
// active controller, then the cluster with the most nodes, then the newest metadata.
func (s QuorumStatus) Reference() *Node {
	var best *Node
	clusterSize := func(n *Node) (count int) {
		for _, other := range s.Nodes {
			if other.Lineage != "" && other.Cluster == n.Cluster {
				count++
			}
		}
		return count
	}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Lineage == "" {
			continue
		}
		if best == nil || n.Active && !best.Active || n.Active == best.Active && cmp.Or(clusterSize(n)-clusterSize(best),
			cmp.Compare(n.LineageID.Number, best.LineageID.Number), cmp.Compare(n.MetadataOffset, best.MetadataOffset)) > 0 {
			best = n
		}
	}
	return best
}

// Unconfirmed reports whether a restore awaits confirmation. It prefers the active controller's view, because followers
// may lag. After a restart without a leader, a node has applied only its snapshot, which may precede the confirmation.
func (s QuorumStatus) Unconfirmed() bool {
	if i := slices.IndexFunc(s.Nodes, func(n Node) bool { return n.Active }); i >= 0 {
		return s.Nodes[i].Unconfirmed
	}
	return slices.ContainsFunc(s.Nodes, func(n Node) bool { return n.Unconfirmed && n.CommitIndex >= n.AppliedIndex })
}

func votersOf(list []*quorumv1.Voter) []Voter {
	voters := make([]Voter, 0, len(list))
	for _, v := range list {
		voters = append(voters,
			Voter{ID: v.GetNodeId(), Directory: DirectoryText(v.GetDirectoryId()), Address: v.GetAddress()})
	}
	return voters
}

// DirectoryText formats a directory id, and an invalid one as "".
func DirectoryText(raw []byte) string {
	id, err := fsm.UUIDFromBytes(raw)
	if err != nil {
		return ""
	}
	return id.String()
}

// Name returns "node 101", or the address if the id is unknown.
func (n Node) Name() string {
	if n.ID < 0 {
		return "the node at " + n.Address
	}
	return fmt.Sprint("node ", n.ID)
}
