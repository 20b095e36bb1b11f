package quorumapi

import (
	"bytes"
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// MetadataTopic is the name of Kafka's metadata log.
const MetadataTopic = "__cluster_metadata"

// quorumAskTimeout bounds the status request to each quorum node.
const quorumAskTimeout = 2 * time.Second

// DescribeQuorum describes the quorum as partition 0 of [MetadataTopic] (KIP-595, KIP-836, KIP-853). It queries every
// quorum node that is registered in img. Offsets are metadata offsets, the epoch is the controller epoch, and the
// observers are the brokers and the learners.
func DescribeQuorum(ctx context.Context, q Quorum, img *fsm.Image, req *kmsg.DescribeQuorumRequest) *kmsg.DescribeQuorumResponse {
	resp := req.ResponseKind().(*kmsg.DescribeQuorumResponse)
	resp.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
	resp.Topics, resp.Nodes = []kmsg.DescribeQuorumResponseTopic{}, []kmsg.DescribeQuorumResponseNode{}
	if len(req.Topics) != 1 || req.Topics[0].Topic != MetadataTopic ||
		len(req.Topics[0].Partitions) != 1 || req.Topics[0].Partitions[0].Partition != 0 {
		for _, t := range req.Topics {
			resp.Topics = append(resp.Topics, unknownQuorum(t))
		}
		return resp
	}
	members := queryQuorum(ctx, q, img)
	partition := describedQuorum(members, time.Now())
	topic := kmsg.NewDescribeQuorumResponseTopic()
	topic.Topic, topic.Partitions = MetadataTopic, []kmsg.DescribeQuorumResponseTopicPartition{partition}
	resp.Topics = append(resp.Topics, topic)
	for _, m := range members {
		// A node id has two members during a replacement, but may have only one endpoint.
		if !slices.ContainsFunc(resp.Nodes, func(n kmsg.DescribeQuorumResponseNode) bool { return n.NodeID == m.id }) {
			resp.Nodes = append(resp.Nodes, m.node(img))
		}
	}
	return resp
}

func unknownQuorum(t kmsg.DescribeQuorumRequestTopic) kmsg.DescribeQuorumResponseTopic {
	out := kmsg.NewDescribeQuorumResponseTopic()
	out.Topic = t.Topic
	for _, p := range t.Partitions {
		m := kmsg.NewDescribeQuorumResponseTopicPartition()
		m.Partition, m.ErrorCode = p.Partition, kerr.UnknownTopicOrPartition.Code
		m.ErrorMessage = kmsg.StringPtr("only partition 0 of " + MetadataTopic + " can be described")
		out.Partitions = append(out.Partitions, m)
	}
	return out
}

// quorumMember is a quorum node with its status, which is nil if the node did not respond.
type quorumMember struct {
	id        int32
	directory fsm.UUID
	address   string
	learner   bool
	status    *quorumv1.StatusResponse
}

// node returns the member's endpoint. The listener's name is known only after the node has registered.
func (m quorumMember) node(img *fsm.Image) kmsg.DescribeQuorumResponseNode {
	n := kmsg.NewDescribeQuorumResponseNode()
	n.NodeID = m.id
	host, text, invalid := net.SplitHostPort(m.address)
	port, err := strconv.ParseUint(text, 10, 16)
	if invalid != nil || err != nil {
		return n // the address is unknown
	}
	listener := kmsg.DescribeQuorumResponseNodeListener{Name: "CONTROLLER", Host: host, Port: uint16(port)}
	if c, ok := img.Controller(m.id); ok && len(c.Listeners) > 0 {
		listener.Name = c.Listeners[0].Name
	}
	n.Listeners = append(n.Listeners, listener)
	return n
}

// queryQuorum returns the voters and then the learners. The image does not list them, so it asks the registered
// nodes for Raft's configuration. If no node responds, it returns the registered nodes as the voters.
func queryQuorum(ctx context.Context, q Quorum, img *fsm.Image) []quorumMember {
	var members []quorumMember
	for c := range img.Controllers() {
		if len(c.Listeners) > 0 {
			members = append(members, quorumMember{id: c.ID, directory: c.DirectoryID, address: c.Listeners[0].Address()})
		}
	}
	asked := map[string]*quorumv1.StatusResponse{}
	fillStatuses(ctx, q, members, asked)
	var newest *quorumv1.StatusResponse
	for _, m := range members {
		if m.status.GetCommitIndex() > newest.GetCommitIndex() {
			newest = m.status
		}
	}
	if newest == nil {
		return members
	}
	members = nil
	for i, v := range slices.Concat(newest.GetVoters(), newest.GetLearners()) {
		m := quorumMember{id: v.GetNodeId(), address: v.GetAddress(), learner: i >= len(newest.GetVoters())}
		copy(m.directory[:], v.GetDirectoryId())
		members = append(members, m)
	}
	fillStatuses(ctx, q, members, asked)
	return members
}

// fillStatuses requests the status of the members concurrently. asked holds the results by address, so that a silent
// node delays the response only once.
func fillStatuses(ctx context.Context, q Quorum, members []quorumMember, asked map[string]*quorumv1.StatusResponse) {
	ctx, cancel := context.WithTimeout(ctx, quorumAskTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for i := range members {
		m := &members[i]
		if status, done := asked[m.address]; done || m.address == "" {
			m.status = status
			continue
		}
		asking.Go(func() {
			if status, err := q.QuorumObservers(ctx, m.address); err == nil {
				m.status = status
			}
		})
	}
	asking.Wait()
	for i, m := range members {
		asked[m.address] = m.status
		if !bytes.Equal(m.status.GetDirectoryId(), m.directory[:]) {
			members[i].status = nil // the node at this address has another directory
		}
	}
}

// describedQuorum combines the statuses. It reports a leader only if one node is the active controller.
func describedQuorum(members []quorumMember, now time.Time) kmsg.DescribeQuorumResponseTopicPartition {
	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = -1, -1, -1
	p.ErrorMessage = kmsg.StringPtr("") // Kafka sends an empty string, not null
	p.CurrentVoters, p.Observers = []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{}, []kmsg.DescribeQuorumResponseTopicPartitionReplicaState{}
	for _, m := range members {
		if m.status.GetActive() {
			p.LeaderID, p.HighWatermark = m.id, m.status.GetNextMetadataOffset()
			p.LeaderEpoch = int32(min(m.status.GetControllerEpoch(), 1<<31-1)) //nolint:gosec // bounded here
			p.Observers = observers(m.status.GetObservers())
		}
	}
	if p.LeaderID == -1 {
		p.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	for _, m := range members {
		r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		r.ReplicaID, r.ReplicaDirectoryID, r.LogEndOffset = m.id, m.directory, -1
		r.LastFetchTimestamp, r.LastCaughtUpTimestamp = -1, -1
		if m.status != nil {
			r.LogEndOffset = m.status.GetNextMetadataOffset()
			if age := m.status.GetLeaderContactAgeMs(); age >= 0 {
				r.LastFetchTimestamp = now.UnixMilli() - age
			}
			if r.LogEndOffset >= p.HighWatermark {
				r.LastCaughtUpTimestamp = r.LastFetchTimestamp
			}
		}
		if m.learner {
			p.Observers = append(p.Observers, r)
		} else {
			p.CurrentVoters = append(p.CurrentVoters, r)
		}
	}
	return p
}

// observers lists the brokers according to their last heartbeats. An unknown directory id is zero.
func observers(heard []*quorumv1.Observer) []kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	list := make([]kmsg.DescribeQuorumResponseTopicPartitionReplicaState, 0, len(heard))
	for _, o := range heard {
		r := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
		r.ReplicaID, r.LogEndOffset = o.GetBrokerId(), o.GetNextMetadataOffset()
		r.LastFetchTimestamp, r.LastCaughtUpTimestamp = o.GetHeardMs(), o.GetCaughtUpMs()
		copy(r.ReplicaDirectoryID[:], o.GetDirectoryId())
		list = append(list, r)
	}
	return list
}
