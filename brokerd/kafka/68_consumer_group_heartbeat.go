package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// ConsumerGroupHeartbeat, key 68, versions 0 and 1: joins, keeps or leaves a KIP-848 group, and returns the member's
// partitions. The protocol is in group/state/consumer/heartbeat.go.
var consumerGroupHeartbeatAPI = api{
	key:        68,
	advertised: versions(0, 1),
	served:     versions(0, 1),
	waits:      true,
	guard:      guard{groups: authorizer.Read, topics: authorizer.Describe},
	handle:     handled((*Server).consumerGroupHeartbeat),
}

func (s *Server) consumerGroupHeartbeat(ctx context.Context, c *call, req *kmsg.ConsumerGroupHeartbeatRequest) (kmsg.Response, error) {
	heartbeat := &consumer.Heartbeat{ConsumerGroupHeartbeatRequest: req, MayDescribe: s.mayDescribe(c)}
	if !s.config.Groups.ServesConsumers() {
		s.limited.Warn("consumer refused: group.coordinator.rebalance.protocols does not have consumer", "address", c.peer)
		return heartbeat.Refuse(&consumer.Refusal{Err: kerr.UnsupportedVersion}), nil
	}
	if !c.authorizeGroup(req.Group) {
		return groupDenied(req), nil
	}
	if slices.ContainsFunc(req.SubscribedTopicNames, func(topic string) bool { return !c.authorizeTopic(topic) }) {
		return heartbeat.Refuse(&consumer.Refusal{Err: kerr.TopicAuthorizationFailed}), nil
	}
	if req.Group == "" { // any broker refuses it, and not only the coordinator of that id
		return heartbeat.Refuse(&consumer.Refusal{Err: kerr.InvalidRequest, Message: consumer.EmptyGroupID}), nil
	}
	return s.authorizedGroupRequest(ctx, c, req.Group, heartbeat), nil
}

// mayDescribe returns the test with which a regular expression hides topics from the client. It reads the ACLs when it
// is called, so they are at least as new as the metadata that the coordinator has by then.
func (s *Server) mayDescribe(c *call) func(topic string) bool {
	checker := s.config.Authorizer
	if checker == nil {
		return nil
	}
	client := authorizer.Client{Principal: c.conn.principal, Address: c.conn.address}
	return func(topic string) bool {
		rights := checker.Rights(client, "ConsumerGroupHeartbeat")
		return rights.Visible(authorizer.Describe, authorizer.Topic(topic))
	}
}
