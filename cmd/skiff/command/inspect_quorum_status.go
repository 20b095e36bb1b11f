package command

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// nodeStatus is one quorum node in the output of status.
type nodeStatus struct {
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
	// Build is the node's release. Builds of level 1 do not report it.
	Build string `json:"build"`
	// Unconfirmed is set between a restore and `skiff quorum confirm`.
	Unconfirmed bool `json:"unconfirmed"`
	// DiskLow is set if the disk is nearly full.
	DiskLow bool `json:"disk_low"`
	// Frozen is set if the node has stopped applying metadata. Trouble has the reason.
	Frozen bool `json:"-"`
	// The remaining fields are used only for the diagnosis.
	Cluster   string        `json:"-"`
	Directory string        `json:"-"`
	Voters    []quorumVoter `json:"-"`
	learners  []quorumVoter
	lineage   fsm.LineageID
	result    statusResult
}

// quorumStatus is the whole output of status.
type quorumStatus struct {
	ClusterID string       `json:"cluster_id"`
	ActiveID  int32        `json:"active_id"`
	Healthy   bool         `json:"healthy"`
	Nodes     []nodeStatus `json:"nodes"`
	// Tolerance and Changes come from the active controller.
	Tolerance *voterSet      `json:"tolerance,omitempty"`
	Changes   []memberChange `json:"changes,omitempty"`
	// Problems are in the order in which to repair them. A healthy quorum can have some, such as a wrong clock.
	Problems []*problem `json:"-"`
	// local is used only for the diagnosis.
	local localFixes
}

func (f *finder) quorumStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the health of each quorum node", Args: noArgs,
		Long: "Show the health of each quorum node. If the quorum is unhealthy, print the cause and the next step.\n\nExits with 0 if the quorum is healthy, 10 if it is unhealthy, and 1 if no node responds.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			c, controllers, err := f.anyQuorum()
			if err != nil {
				return err
			}
			defer c.Close()
			local := f.fetchLocalFixes(ctx) // first, because a node that hangs can use up the time
			status := inspectQuorum(ctx, c, controllers, f.timeout)
			status.local = local
			status.diagnose()
			if err := output.Print(cmd.OutOrStdout(), f.format, status, status.table()); err != nil {
				return err
			}
			if status.Tolerance != nil && f.format == output.Table {
				fmt.Fprintln(cmd.ErrOrStderr(), status.Tolerance)
			}
			if status.unconfirmed() {
				fmt.Fprintln(cmd.ErrOrStderr(), "the restore is not confirmed: changes to topics and configs are rejected until you run `skiff quorum confirm`")
			}
			return status.exitError()
		},
	}
}

func (s quorumStatus) table() output.Rows {
	table := output.Rows{Head: []string{"id", "address", "role", "state", "term", "log", "commit", "applied", "metadata offset", "epoch", "digest", "active", "behind", "heard", "build", "trouble"}}
	for _, n := range s.Nodes {
		table.Add(n.idText(), n.Address, n.Role, n.State, n.Term, n.LastLogIndex, n.CommitIndex, n.AppliedIndex, n.MetadataOffset, n.Epoch, shorten(n.Digest), n.Active,
			n.behindText(), n.heardText(), n.Build, s.troubleCell(n))
	}
	return table
}

// shorten truncates a digest for a table.
func shorten(digest string) string { return digest[:min(12, len(digest))] }

// troubleCell returns a node's own message, unless that repeats or contradicts the problems below the table.
func (s quorumStatus) troubleCell(n nodeStatus) string {
	switch {
	case n.silent() || n.Frozen || n.isJoining():
	case n.State == preparedState: // the survivor of a recovery may have the only copy of the metadata
		return "an init, a recovery or a restore is unfinished; keep this disk"
	case n.Lineage == "":
		return "empty"
	case slices.ContainsFunc(s.Problems, func(p *problem) bool { return p.Kind == problemNoMajority }):
		return "no majority"
	}
	return n.Trouble
}

// exitError returns nil if the quorum is healthy, and its problems otherwise.
func (s quorumStatus) exitError() error {
	if s.Healthy {
		return nil
	}
	if !slices.ContainsFunc(s.Nodes, nodeStatus.reachable) {
		return exit.Failed(s.Problems[0].Fix, "%s", s.Problems[0].Cause)
	}
	cause, fix := joined(s.Problems)
	if known := s.reference(); known != nil && known.Active && len(known.Voters) > 2 && s.margin(known) == 0 {
		cause += "; the quorum still works, but one more failure will stop it"
	}
	return &exit.Error{Code: exit.CodeUnhealthy, Cause: "the quorum is not healthy: " + cause, Fix: fix}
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
	// unreachable means that the node did not respond.
	unreachable = "unreachable"
	// dead means that the connection was refused: the machine is up, but the process is not.
	dead = "dead"
	// preparedState means that an init or a restore has started on the node, but is not committed.
	preparedState = "prepared"
)

// silent reports whether the node failed to respond.
func (n nodeStatus) silent() bool { return n.State == unreachable || n.State == dead }

// fetchQuorumStatus queries the nodes at the known addresses, and then any other voters that they list.
func fetchQuorumStatus(ctx context.Context, c *client.Client, known []string) quorumStatus {
	return collectQuorumStatus(known, func(list []string) []statusResult { return fetchNodeStatuses(ctx, c.QuorumStatus, list) })
}

// inspectQuorum is like fetchQuorumStatus, but also returns nodes of other clusters, so that a diagnosis can name them.
// Each round of requests takes at most timeout.
func inspectQuorum(ctx context.Context, c *client.Client, known []string, timeout time.Duration) quorumStatus {
	return collectQuorumStatus(known, func(list []string) []statusResult {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return fetchNodeStatuses(ctx, c.AnyClusterStatus, list)
	})
}

// commonCluster returns the cluster id of most of the initialised nodes, or "" if there is none.
func commonCluster(results []statusResult) (common string) {
	counts := make(map[string]int)
	for _, r := range results {
		if id := r.status.GetPlan().GetClusterId(); r.status.GetState() == quorumv1.NodeState_NODE_STATE_FORMATTED {
			if counts[id]++; counts[id] > counts[common] || counts[id] == counts[common] && r.status.GetActive() {
				common = id
			}
		}
	}
	return common
}

// isForeign reports whether a node belongs to another cluster than most nodes.
func (s quorumStatus) isForeign(st *quorumv1.StatusResponse) bool {
	id := st.GetPlan().GetClusterId()
	return id != "" && s.ClusterID != "" && id != s.ClusterID
}

// collectQuorumStatus calls fetch until the responses name no further address.
func collectQuorumStatus(known []string, fetch func([]string) []statusResult) quorumStatus {
	result := quorumStatus{ActiveID: -1}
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
			if a.status != nil && seen[string(a.status.GetDirectoryId())] {
				continue // a second address of the same node
			}
			result.add(a)
			if a.status == nil {
				continue
			}
			seen[string(a.status.GetDirectoryId())] = true
			if result.isForeign(a.status) {
				continue // its voters are not ours
			}
			for _, v := range slices.Concat(a.status.GetVoters(), a.status.GetLearners()) {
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
	slices.SortFunc(result.Nodes, func(a, b nodeStatus) int {
		if a.ID != b.ID {
			return int(a.ID) - int(b.ID)
		}
		return strings.Compare(a.Address, b.Address)
	})
	return result
}

// identify fills in the ids of unreachable nodes from the other nodes' voter lists.
func (s *quorumStatus) identify(ids map[string]int32) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if id, ok := ids[n.Address]; ok && n.silent() {
			n.ID = id
		}
	}
}

// idText returns the node id, or "?" if it is unknown.
func (n nodeStatus) idText() string {
	if n.ID < 0 {
		return "?"
	}
	return strconv.Itoa(int(n.ID))
}

// dropOldAddresses removes unreachable addresses of nodes that responded at another address.
func (s *quorumStatus) dropOldAddresses() {
	here := make(map[int32]bool)
	for _, n := range s.Nodes {
		here[n.ID] = here[n.ID] || n.ID >= 0 && n.reachable()
	}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n nodeStatus) bool { return n.silent() && here[n.ID] })
}

// statusResult is the response or the error from one address.
type statusResult struct {
	address string
	status  *quorumv1.StatusResponse
	err     error
	// sent and received are the times of the request and the response.
	sent, received time.Time
}

func fetchNodeStatuses(ctx context.Context, ask func(context.Context, string) (*quorumv1.StatusResponse, error), list []string) []statusResult {
	results := make([]statusResult, len(list))
	var all sync.WaitGroup
	for i, address := range list {
		all.Go(func() {
			sent := time.Now()
			status, err := ask(ctx, address)
			results[i] = statusResult{address: address, status: status, err: err, sent: sent, received: time.Now()}
		})
	}
	all.Wait()
	return results
}

// add appends one node.
func (s *quorumStatus) add(a statusResult) {
	if a.status == nil {
		n := nodeStatus{ID: -1, Address: a.address, State: unreachable, LeaderID: -1, Trouble: client.Reason(a.err), result: a}
		if client.DialFailureOf(a.err) == quorumv1.DialFailure_DIAL_FAILURE_REFUSED {
			n.State = dead
		}
		s.Nodes = append(s.Nodes, n)
		return
	}
	st := a.status
	n := nodeStatus{
		ID: st.GetNodeId(), Address: a.address, State: st.GetRaftState(), Term: st.GetTerm(), LeaderID: st.GetLeaderId(),
		LastLogIndex: st.GetLastLogIndex(), CommitIndex: st.GetCommitIndex(), AppliedIndex: st.GetAppliedIndex(),
		SnapshotIndex: st.GetSnapshotIndex(), MetadataOffset: max(0, st.GetNextMetadataOffset()-1), Epoch: st.GetControllerEpoch(),
		Digest: hex.EncodeToString(st.GetDigest()), Active: st.GetActive() && !s.isForeign(st), Ready: st.GetReady(), Trouble: st.GetNotReadyReason(),
		Unconfirmed: st.GetUnconfirmed(), DiskLow: st.GetDiskLow(), Build: st.GetBuild(),
		Cluster: st.GetPlan().GetClusterId(), Directory: directoryText(st.GetDirectoryId()), Voters: votersOf(st.GetVoters()),
		learners: votersOf(st.GetLearners()), result: a,
	}
	if n.State == "" {
		n.State = strings.ToLower(strings.TrimPrefix(st.GetState().String(), "NODE_STATE_"))
	}
	if uuid, err := fsm.UUIDFromBytes(st.GetLineage().GetUuid()); err == nil {
		n.lineage = fsm.LineageID{Number: st.GetLineage().GetNumber(), UUID: uuid}
		n.Lineage = lineageText(n.lineage)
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

// quorumVoter is an entry of the quorum's voter list.
type quorumVoter struct {
	ID        int32
	Directory string
	Address   string
}

func (n nodeStatus) reachable() bool { return !n.silent() }

// reference returns the node to take the voter list from, or nil if no initialised node responded. It prefers the
// active controller, then the cluster with the most nodes, then the newest metadata.
func (s quorumStatus) reference() *nodeStatus {
	var best *nodeStatus
	clusterSize := func(n *nodeStatus) (count int) {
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
		if best == nil || cmp.Or(compareBool(n.Active, best.Active), clusterSize(n)-clusterSize(best),
			cmp.Compare(n.lineage.Number, best.lineage.Number), cmp.Compare(n.MetadataOffset, best.MetadataOffset)) > 0 {
			best = n
		}
	}
	return best
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// nodeOf returns the status of the node with the voter's id, or a placeholder if there is no such node.
func (s quorumStatus) nodeOf(v quorumVoter) nodeStatus {
	best := nodeStatus{ID: v.ID, Address: v.Address, State: unreachable}
	for _, n := range s.Nodes {
		atItsAddress := best.silent() && n.Address == v.Address
		if n.ID == v.ID && (atItsAddress || n.reachable() && (best.silent() || n.Directory == v.Directory)) {
			best = n
		}
	}
	return best
}

// unconfirmed reports whether a restore awaits confirmation. It prefers the active controller's view, because followers
// may lag. After a restart without a leader, a node has applied only its snapshot, which may precede the confirmation.
func (s quorumStatus) unconfirmed() bool {
	if i := slices.IndexFunc(s.Nodes, func(n nodeStatus) bool { return n.Active }); i >= 0 {
		return s.Nodes[i].Unconfirmed
	}
	return slices.ContainsFunc(s.Nodes, func(n nodeStatus) bool { return n.Unconfirmed && n.CommitIndex >= n.AppliedIndex })
}

func votersOf(list []*quorumv1.Voter) []quorumVoter {
	voters := make([]quorumVoter, 0, len(list))
	for _, v := range list {
		voters = append(voters, quorumVoter{ID: v.GetNodeId(), Directory: directoryText(v.GetDirectoryId()), Address: v.GetAddress()})
	}
	return voters
}

func directoryText(raw []byte) string {
	id, err := fsm.UUIDFromBytes(raw)
	if err != nil {
		return ""
	}
	return id.String()
}
