package command

import (
	"context"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// States of a node that did not answer.
const (
	// unreachable: nothing came back.
	unreachable = "unreachable"
	// dead: its machine answers that nobody listens there.
	dead = "dead"
	// preparedState: an init or a restore has begun on the node.
	preparedState = "prepared"
)

// silent tells that the node did not answer.
func (n nodeStatus) silent() bool { return n.State == unreachable || n.State == dead }

// askAll asks the quorum nodes at the addresses, and then those that their answers name besides.
func askAll(ctx context.Context, c *client.Client, known []string) quorumStatus {
	result := quorumStatus{ActiveID: -1}
	asked := make(map[string]bool)
	ids := make(map[string]int32) // by address, as the nodes name each other
	seen := make(map[string]bool) // by directory
	for len(known) > 0 {
		answers := askEach(ctx, c, known)
		for _, a := range known {
			asked[a] = true
		}
		known = nil
		for _, a := range answers {
			if a.status != nil && seen[string(a.status.GetDirectoryId())] {
				continue // two names of one node
			}
			result.add(a)
			if a.status == nil {
				continue
			}
			seen[string(a.status.GetDirectoryId())] = true
			for _, v := range a.status.GetVoters() {
				ids[v.GetAddress()] = v.GetNodeId()
				if address := v.GetAddress(); address != "" && !asked[address] && !slices.Contains(known, address) {
					known = append(known, address)
				}
			}
		}
	}
	result.identify(ids)
	result.leaveOutMoved()
	slices.SortFunc(result.Nodes, func(a, b nodeStatus) int {
		if a.ID != b.ID {
			return int(a.ID) - int(b.ID)
		}
		return strings.Compare(a.Address, b.Address)
	})
	result.Healthy = result.diagnose() == diagnosis{}
	return result
}

// identify gives nodes that did not answer the ids under which the others know their addresses.
func (s *quorumStatus) identify(ids map[string]int32) {
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if id, ok := ids[n.Address]; ok && n.silent() {
			n.ID = id
		}
	}
}

// idText is the id of a node for a table; that of one that nobody knows is not known.
func (n nodeStatus) idText() string {
	if n.ID < 0 {
		return "?"
	}
	return strconv.Itoa(int(n.ID))
}

// leaveOutMoved removes the earlier addresses of nodes that answer at another one.
func (s *quorumStatus) leaveOutMoved() {
	here := make(map[int32]bool)
	for _, n := range s.Nodes {
		here[n.ID] = here[n.ID] || n.ID >= 0 && n.answers()
	}
	s.Nodes = slices.DeleteFunc(s.Nodes, func(n nodeStatus) bool { return n.silent() && here[n.ID] })
}

// answered is what one address said.
type answered struct {
	address string
	status  *quorumv1.StatusResponse
	err     error
}

func askEach(ctx context.Context, c *client.Client, list []string) []answered {
	answers := make([]answered, len(list))
	var all sync.WaitGroup
	for i, address := range list {
		all.Go(func() {
			status, err := c.QuorumStatus(ctx, address)
			answers[i] = answered{address: address, status: status, err: err}
		})
	}
	all.Wait()
	return answers
}

// add appends one node.
func (s *quorumStatus) add(a answered) {
	if a.status == nil {
		n := nodeStatus{ID: -1, Address: a.address, State: unreachable, LeaderID: -1, Trouble: client.Reason(a.err)}
		if strings.Contains(n.Trouble, "connection refused") {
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
		Digest: hex.EncodeToString(st.GetDigest()), Active: st.GetActive(), Ready: st.GetReady(), Trouble: st.GetNotReadyReason(),
		Unconfirmed: st.GetUnconfirmed(), DiskLow: st.GetDiskLow(),
		Cluster: st.GetPlan().GetClusterId(), Directory: directoryText(st.GetDirectoryId()), Voters: votersOf(st.GetVoters()),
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
	}
	if s.ClusterID == "" {
		s.ClusterID = st.GetPlan().GetClusterId()
	}
	s.Nodes = append(s.Nodes, n)
}
