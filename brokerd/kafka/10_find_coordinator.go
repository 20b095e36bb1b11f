package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// FindCoordinator, key 10, versions 0 to 4: returns the leader of a group's partition of __consumer_offsets.
//
// The first request creates that topic and waits for it. While the partition has no leader, clients get
// COORDINATOR_NOT_AVAILABLE and retry.
//
// Transactional clients get TRANSACTIONAL_ID_AUTHORIZATION_FAILED, because they would retry other errors forever.
var findCoordinatorAPI = api{
	key:        10,
	advertised: versions(0, 4),
	served:     versions(0, 4),
	waits:      true,
	guard:      guard{groups: authorizer.Describe},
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
	resp := newResponse[*kmsg.FindCoordinatorResponse](req)
	img := s.config.Image()
	if _, made := img.TopicByName(group.OffsetsTopic); !made && c.asksForVisibleGroup(req) {
		s.autoCreate.start([]*controllerv1.CreatableTopic{s.config.OffsetsTopic.creatable(img)}, c)
		ctx, cancel := s.untilDraining(ctx)
		s.autoCreate.await(ctx, group.OffsetsTopic)
		cancel()
		img = s.config.Image()
	}
	resp.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{}
	if req.Version < severalCoordinatorsVersion {
		found := s.coordinator(img, c, req.CoordinatorType, req.CoordinatorKey)
		resp.ErrorCode, resp.ErrorMessage = found.ErrorCode, found.ErrorMessage
		resp.NodeID, resp.Host, resp.Port = found.NodeID, found.Host, found.Port
		return resp, nil
	}
	for _, key := range req.CoordinatorKeys {
		found := s.coordinator(img, c, req.CoordinatorType, key)
		found.Key = key
		resp.Coordinators = append(resp.Coordinators, found)
	}
	return resp, nil
}

// asksForVisibleGroup reports whether the client may describe a requested group. Otherwise its request must not create
// __consumer_offsets.
func (c *call) asksForVisibleGroup(req *kmsg.FindCoordinatorRequest) bool {
	keys := req.CoordinatorKeys
	if req.Version < severalCoordinatorsVersion {
		keys = []string{req.CoordinatorKey}
	}
	return req.CoordinatorType == coordinatorGroup && slices.ContainsFunc(keys, func(id string) bool {
		return c.rights.Visible(authorizer.Describe, authorizer.Group(id))
	})
}

// coordinator returns the response entry for one key.
func (s *Server) coordinator(img *fsm.Image, c *call, coordinatorType int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	found := kmsg.NewFindCoordinatorResponseCoordinator()
	found.NodeID, found.Port = -1, -1
	refuse := func(refusal *kerr.Error, message string) kmsg.FindCoordinatorResponseCoordinator {
		found.ErrorCode, found.ErrorMessage = refusal.Code, kmsg.StringPtr(message)
		return found
	}
	switch coordinatorType {
	case coordinatorGroup:
		if !c.authorizeGroup(key) {
			return refuse(kerr.GroupAuthorizationFailed, notAuthorized)
		}
	case coordinatorTransaction:
		return refuse(kerr.TransactionalIDAuthorizationFailed, transactionsRefused)
	default:
		return refuse(kerr.InvalidRequest, "unknown coordinator type")
	}
	topic, ok := img.TopicByName(group.OffsetsTopic)
	if !ok {
		return refuse(kerr.CoordinatorNotAvailable, s.autoCreate.offsetsTopicStatus())
	}
	id := fsm.PartitionID{Topic: topic.ID(), Partition: group.PartitionOf(key, topic.NumPartitions())}
	if s.config.Replicas.Isolated(id) {
		return refuse(kerr.CoordinatorNotAvailable, "this broker has lost contact with the cluster; ask another one")
	}
	p, _ := topic.Partition(id.Partition)
	for b, l := range offeredBrokers(img, c.listener) {
		if b.ID == p.Leader {
			found.NodeID, found.Host, found.Port = b.ID, l.Host, int32(l.Port)
			return found
		}
	}
	return refuse(kerr.CoordinatorNotAvailable, "the group's partition of "+group.OffsetsTopic+" has no leader")
}
