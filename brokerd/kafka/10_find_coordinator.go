package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// FindCoordinator, key 10, versions 0 to 6: returns the leader of a group's partition of __consumer_offsets, or of a
// transactional id's partition of __transaction_state.
//
// The first request creates that topic and waits for it. While the partition has no leader, clients get
// COORDINATOR_NOT_AVAILABLE and retry. Not supported: the share coordinator of version 6.
var findCoordinatorAPI = api{
	key:        10,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	waits:      true,
	guard:      guard{groups: authorizer.Describe, transactions: authorizer.Describe},
	handle:     handled((*Server).findCoordinator),
}

// Coordinator types of FindCoordinator.
const (
	coordinatorGroup       int8 = 0
	coordinatorTransaction int8 = 1
)

// severalCoordinatorsVersion is the first version that asks for several keys (KIP-699).
const severalCoordinatorsVersion = 4

func (s *Server) findCoordinator(ctx context.Context, c *call, req *kmsg.FindCoordinatorRequest) (kmsg.Response, error) {
	keys := req.CoordinatorKeys
	if req.Version < severalCoordinatorsVersion {
		keys = []string{req.CoordinatorKey}
	}
	name := fsm.OffsetsTopic
	if req.CoordinatorType == coordinatorTransaction {
		name = fsm.TransactionsTopic
	}
	all := make([]kmsg.FindCoordinatorResponseCoordinator, len(keys))
	var img *fsm.Image // nil until a key is allowed: other requests must not create the topic
	for i, key := range keys {
		refusal, message := c.authorizeCoordinator(req.CoordinatorType, key)
		if refusal != nil {
			all[i] = noCoordinator(key, refusal, message)
			continue
		}
		if img == nil {
			s.createCoordinatorTopic(ctx, c, name)
			img = s.config.Image()
		}
		all[i] = s.coordinator(img, c, name, key)
	}
	resp := newResponse[*kmsg.FindCoordinatorResponse](req)
	if req.Version >= severalCoordinatorsVersion {
		resp.Coordinators = all
		return resp, nil
	}
	resp.ErrorCode, resp.ErrorMessage = all[0].ErrorCode, all[0].ErrorMessage
	resp.NodeID, resp.Host, resp.Port = all[0].NodeID, all[0].Host, all[0].Port
	return resp, nil
}

// authorizeCoordinator returns nil if the client may look up the coordinator of a key.
func (c *call) authorizeCoordinator(coordinatorType int8, key string) (_ *kerr.Error, message string) {
	switch coordinatorType {
	case coordinatorGroup:
		if !c.authorizeGroup(key) {
			return kerr.GroupAuthorizationFailed, notAuthorized
		}
	case coordinatorTransaction:
		if !c.authorizeTransaction(key) {
			return kerr.TransactionalIDAuthorizationFailed, notAuthorized
		}
	default:
		return kerr.InvalidRequest, "unknown coordinator type"
	}
	return nil, ""
}

func noCoordinator(key string, refusal *kerr.Error, message string) kmsg.FindCoordinatorResponseCoordinator {
	return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: -1, Port: -1, ErrorCode: refusal.Code, ErrorMessage: &message}
}

// coordinator returns the response entry for one key. name is the coordinator's topic.
func (s *Server) coordinator(img *fsm.Image, c *call, name, key string) kmsg.FindCoordinatorResponseCoordinator {
	topic, ok := img.TopicByName(name)
	if !ok {
		return noCoordinator(key, kerr.CoordinatorNotAvailable, s.autoCreate.coordinatorTopicStatus(name))
	}
	id := fsm.PartitionID{Topic: topic.ID(), Partition: group.PartitionOf(key, topic.NumPartitions())}
	if s.config.Replicas.Isolated(id) {
		return noCoordinator(key, kerr.CoordinatorNotAvailable,
			"this broker has lost contact with the cluster; ask another one")
	}
	p, _ := topic.Partition(id.Partition)
	for b, l := range offeredBrokers(img, c.listener) {
		if b.ID == p.Leader {
			return kmsg.FindCoordinatorResponseCoordinator{Key: key, NodeID: b.ID, Host: l.Host, Port: int32(l.Port)}
		}
	}
	if b, ok := img.Broker(p.Leader); ok && !b.Fenced {
		return noCoordinator(key, kerr.CoordinatorNotAvailable,
			fmt.Sprintf("the coordinator, broker %d, has no listener %s", b.ID, c.listener))
	}
	return noCoordinator(key, kerr.CoordinatorNotAvailable,
		fmt.Sprintf("partition %d of %s has no leader", id.Partition, name))
}
