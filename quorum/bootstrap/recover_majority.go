package bootstrap

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/recovery"
)

const fixNoRecovery = "nothing was changed; run `skiff doctor`. To replace a lost disk, use `skiff quorum replace`"

// refuseIfLeaderKnown refuses if any node has a leader. That leader may be out of the tool's reach.
func (f *recoverFlow) refuseIfLeaderKnown(s *survey) error {
	for _, m := range s.members {
		if leader := m.status.GetLeaderId(); leader >= 0 && !f.rolledBack {
			return exit.Refused(fixNoRecovery, "the quorum has not lost its majority: node %d reports that node %d is the leader", m.NodeID, leader)
		}
	}
	return nil
}

// refuseIfDiverged refuses if a survivor and a broker have different committed records, and no leader has reported the
// rollback. The highest offset then does not identify the best copy.
func (f *recoverFlow) refuseIfDiverged(s *survey) error {
	for _, m := range s.members {
		if i := slices.IndexFunc(m.brokers, (*quorumv1.BrokerPosition).GetLost); i >= 0 && !f.rolledBack && m.lineage == f.choice.Source.Lineage {
			return exit.Refused("nothing was changed. Choose one copy. To keep the node's metadata, stop the broker and wait 10 s. "+
				"To keep the broker's metadata, start the other quorum nodes and add them to --voters. "+
				"If their disks are lost, start this node with an empty directory instead, and stop the brokers that have followed it",
				"the quorum's disks were rolled back: broker %d and node %d have different committed records at the same offsets", m.brokers[i].GetBrokerId(), m.NodeID)
		}
	}
	return nil
}

// checkMajorityLost refuses unless all evidence, and the operator, agree that the old quorum cannot work. It returns
// the members that did not respond at all.
func (f *recoverFlow) checkMajorityLost(ctx context.Context, s *survey) (unreachable []int32, err error) {
	if err := f.refuseIfLeaderKnown(s); err != nil {
		return nil, err
	}
	var survivors []recovery.Survivor
	fix := fixNoRecovery
	for _, m := range s.members {
		if m.lineage == f.choice.Source.Lineage {
			survivors = append(survivors, m.Survivor)
		}
		if f.plan == nil && m.status.GetState() == quorumv1.NodeState_NODE_STATE_PREPARED {
			fix = fmt.Sprintf("an interrupted recovery has stopped Raft on node %d; repeat the command with --abandon", m.NodeID)
		}
	}
	if ids := recovery.Electable(survivors); ids != nil && !f.rolledBack {
		return nil, exit.Refused(fix, "the quorum has not lost its majority: nodes %s can elect a leader", joinIDs(ids))
	}
	if ids := recovery.Electable(slices.DeleteFunc(survivors, f.isNewVoter)); ids != nil { // possible only after a rollback
		return nil, exit.Refused("nothing was changed; add them to --voters, or stop them and name them in --lost",
			"nodes %s would keep running as a second quorum", joinIDs(ids))
	}
	if err := f.refuseIfDiverged(s); err != nil {
		return nil, err
	}
	if err := f.refuseIfBrokerHasController(ctx, f.image, f.AskBroker, fixNoRecovery); err != nil {
		return nil, err
	}
	var missing []int32
	for _, m := range f.choice.Members(f.image) {
		found := recovery.Find(m, s.responses)
		if found.NeedsOperator() {
			missing = append(missing, m.NodeID)
		}
		if found == recovery.Unreachable {
			unreachable = append(unreachable, m.NodeID)
		}
	}
	if slices.ContainsFunc(missing, func(id int32) bool { return !slices.Contains(f.Lost, id) }) {
		return nil, exit.Refused("nothing was changed. If their disks exist, start them. Only if you know that they are not running anywhere, add --lost "+strings.ReplaceAll(joinIDs(missing), " ", ""),
			"these members do not respond: %s. They may be stopped, or still working behind a network partition; this command cannot tell", joinIDs(missing))
	}
	return unreachable, nil
}

// refuseIfOldQuorumReturned refuses to resume f.plan if that would start a second quorum. The old nodes may have
// returned since the interruption, and a minority of the new voters does not stop them.
func (f *recoverFlow) refuseIfOldQuorumReturned(ctx context.Context, committed Voter, pending []Voter) error {
	if voters := len(f.plan.GetVoters()); voters-len(pending) > voters/2 {
		return nil // the new quorum may be running already
	}
	answers := make([]*quorumv1.StatusResponse, len(f.addresses))
	f.nodes.pollStatuses(ctx, f.addresses, answers) // unreachable nodes count as stopped
	for _, s := range answers {
		if s.GetPlan().GetClusterId() == f.plan.GetClusterId() && s.GetLeaderId() >= 0 {
			return exit.Refused(fixOldQuorumReturned, "the old quorum works again: node %d reports that node %d is the leader", s.GetNodeId(), s.GetLeaderId())
		}
	}
	first, err := f.nodes.download(ctx, committed.Address, &quorumv1.DownloadCopyRequest{
		Source: &quorumv1.DownloadCopyRequest_NextMetadataOffset{NextMetadataOffset: f.plan.GetSnapshot().GetNextMetadataOffset()},
	})
	if err != nil {
		return fmt.Errorf("read the brokers' addresses from node %d: %w", committed.NodeID, err)
	}
	return f.refuseIfBrokerHasController(ctx, first, f.AskBroker, fixOldQuorumReturned)
}

// isNewVoter reports whether a survivor is a voter of the new quorum, and so leaves the old one.
func (f *recoverFlow) isNewVoter(s recovery.Survivor) bool {
	return bytes.Equal(f.status[s.NodeID].GetDirectoryId(), s.Directory.Bytes())
}

// AskBroker asks a broker for the active controller, with Kafka's DescribeQuorum request. It returns the controller's
// node id, or -1 if the broker finds none. It must be safe for concurrent use.
type AskBroker func(ctx context.Context, clusterID string, broker *fsm.Broker) (controller int32, err error)

// brokersAtOnce limits the concurrent requests to brokers.
const brokersAtOnce = 128

// refuseIfBrokerHasController refuses if any broker of img reaches an active controller. A broker may see across a network
// partition that hides the quorum from the tool.
func (f *flow) refuseIfBrokerHasController(ctx context.Context, img *fsm.Image, ask AskBroker, fix string) error {
	if ask == nil {
		return nil
	}
	var failed []int32
	var lastErr error
	for brokers := range slices.Chunk(slices.Collect(img.Brokers()), brokersAtOnce) {
		controllers, errs := make([]int32, len(brokers)), make([]error, len(brokers))
		var all sync.WaitGroup
		for i, b := range brokers {
			all.Go(func() { controllers[i], errs[i] = ask(ctx, img.ClusterID(), b) })
		}
		all.Wait()
		for i, b := range brokers {
			if errs[i] != nil {
				failed, lastErr = append(failed, b.ID), errs[i]
			} else if controllers[i] >= 0 {
				return exit.Refused(fix, "a quorum of cluster %s is running: broker %d reports that node %d is the active controller", img.ClusterID(), b.ID, controllers[i])
			}
		}
	}
	if len(failed) > 0 && !slices.Equal(failed, f.brokersNotAsked) {
		f.brokersNotAsked = failed
		f.result.Warnings = append(f.result.Warnings, fmt.Sprintf("could not ask these brokers whether they reach the old quorum: %s (%v)", joinIDs(failed), lastErr))
	}
	return ctx.Err()
}
