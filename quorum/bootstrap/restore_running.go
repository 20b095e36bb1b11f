package bootstrap

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// refuseIfRunning refuses to replace a quorum that still has a running majority, because its nodes would stop permanently.
// It also checks before a restore resumes, because the old nodes may have returned since the interruption.
func (f *flow) refuseIfRunning(ctx context.Context) error {
	committed := len(slices.DeleteFunc(slices.Clone(f.voters), func(v Voter) bool { return !f.formatted(v) }))
	if f.restore == nil || !f.restore.Replace || committed > len(f.voters)/2 { // with a majority, the new quorum may be running
		return nil
	}
	ids, voters := f.running(ctx)
	f.restore.running = ids
	permitted, fix := f.restore.EndRunning, "nothing was changed. To replace one node's disk, run `skiff quorum replace`; "+
		"to stop the running quorum permanently, repeat the command with --yes-end-the-running-quorum"
	if committed > 0 { // the old nodes read the permission from the plan, which can no longer change
		permitted, fix = f.plan.GetSnapshot().GetEndsRunning(), fixOldQuorumReturned
	}
	if permitted {
		return nil
	}
	if len(ids) == 0 {
		return f.refuseIfBrokerHasController(ctx, f.restore.Image, f.restore.AskBroker, "nothing was changed; run `skiff doctor` on that broker's host")
	}
	return exit.Refused(fix, "a quorum of cluster %s is running: %d of its %d voters answer (%s), and this restore would stop them permanently",
		f.restore.Image.ClusterID(), len(ids), voters, joinIDs(ids))
}

// fixOldQuorumReturned is the next step if the old quorum works while a restore or a recovery is partly committed.
const fixOldQuorumReturned = "nothing was changed. To keep the old quorum, start the nodes of --voters with empty directories and run `skiff doctor`; " +
	"to drop its newer changes, stop its nodes and repeat the command"

func joinIDs(ids []int32) string {
	words := make([]string, len(ids))
	for i, id := range ids {
		words[i] = strconv.Itoa(int(id))
	}
	return strings.Join(words, ", ")
}

// running searches for a running majority of the old quorum. It tries all known addresses, and then those in the
// responses. It returns the responding voters and the number of voters, or zero values without a majority.
func (f *flow) running(ctx context.Context) (ids []int32, voters int) {
	var members []*quorumv1.StatusResponse
	asked := map[string]bool{}
	for next := f.restore.controllers(); len(next) > 0; {
		for _, address := range next {
			asked[address] = true
		}
		answers := make([]*quorumv1.StatusResponse, len(next))
		f.nodes.pollStatuses(ctx, next, answers) // unreachable nodes count as stopped
		next = nil
		for _, s := range answers {
			if s.GetState() != quorumv1.NodeState_NODE_STATE_FORMATTED || s.GetPlan().GetClusterId() != f.restore.Image.ClusterID() ||
				holds(s, f.plan, quorumv1.NodeState_NODE_STATE_FORMATTED) {
				continue
			}
			members = append(members, s)
			for _, v := range s.GetVoters() {
				if address := v.GetAddress(); address != "" && !asked[address] && !slices.Contains(next, address) {
					next = append(next, address)
				}
			}
		}
	}
	for _, s := range members {
		if ids := answering(s, members); len(ids) > len(s.GetVoters())/2 {
			return ids, len(s.GetVoters())
		}
	}
	return nil, 0
}

// answering returns the ids of the voters in s that have responded and have the same lineage.
func answering(s *quorumv1.StatusResponse, members []*quorumv1.StatusResponse) []int32 {
	var ids []int32
	for _, v := range s.GetVoters() {
		if slices.ContainsFunc(members, func(m *quorumv1.StatusResponse) bool {
			return bytes.Equal(m.GetDirectoryId(), v.GetDirectoryId()) && bytes.Equal(m.GetLineage().GetUuid(), s.GetLineage().GetUuid())
		}) {
			ids = append(ids, v.GetNodeId())
		}
	}
	slices.Sort(ids)
	return ids
}

// controllers returns the addresses at which the lost quorum may be running.
func (r *restoreState) controllers() []string {
	list := slices.Concat(recovery.FromImage("snapshot", recovery.NoBroker, r.Image).Controllers, r.Controllers)
	for _, w := range r.Witnesses {
		list = append(list, w.Controllers...)
	}
	slices.Sort(list)
	return slices.DeleteFunc(slices.Compact(list), func(address string) bool {
		_, _, err := net.SplitHostPort(address)
		return err != nil
	})
}
