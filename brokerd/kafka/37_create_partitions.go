package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// CreatePartitions, key 37, versions 0 to 3: adds partitions to topics. The request is forwarded to the active
// controller, and each topic succeeds or fails separately.
var createPartitionsAPI = api{
	key:        37,
	advertised: versions(0, 3),
	served:     versions(0, 3),
	alters:     true,
	guard:      guard{topics: authorizer.Alter},
	handle:     handled((*Server).createPartitions),
}

func (s *Server) createPartitions(ctx context.Context, c *call, req *kmsg.CreatePartitionsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreatePartitionsResponse](req)
	resp.Topics = []kmsg.CreatePartitionsResponseTopic{}
	add := func(name string, code int16, message string) {
		m := kmsg.NewCreatePartitionsResponseTopic()
		m.Topic, m.ErrorCode, m.ErrorMessage = name, code, messageOf(message)
		resp.Topics = append(resp.Topics, m)
	}
	req.Topics = slices.DeleteFunc(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) bool {
		allowed := c.authorizeTopic(t.Topic)
		if !allowed {
			add(t.Topic, kerr.TopicAuthorizationFailed.Code, "")
		}
		return !allowed
	})
	if len(req.Topics) == 0 {
		return resp, nil
	}
	timeout := adminTimeout(req.TimeoutMillis)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ask := &controllerv1.CreatePartitionsRequest{ValidateOnly: req.ValidateOnly}
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
		ask.Topics = append(ask.Topics, toPartitionsTopic(t))
	}
	ask.Context = c.quotaContext("CreatePartitions", timeout, strictCreatePartitions, names...)
	created, err := forwardMutation(ctx, ask.GetContext(), func() (*controllerv1.CreatePartitionsResponse, error) {
		return s.config.Controller.CreatePartitions(ctx, ask)
	})
	if err != nil {
		code := s.code(err)
		for _, t := range req.Topics {
			add(t.Topic, code, clientMessage(err))
		}
		return resp, nil
	}
	if !req.ValidateOnly {
		s.awaitMetadata(ctx, created.GetMetadataOffset())
	}
	resp.ThrottleMillis = created.GetThrottleMs()
	for _, t := range created.GetTopics() {
		code, message := itemCode(t.GetError())
		add(t.GetName(), code, message)
	}
	return resp, nil
}

func toPartitionsTopic(t kmsg.CreatePartitionsRequestTopic) *controllerv1.GrowingTopic {
	g := &controllerv1.GrowingTopic{Name: t.Topic, Count: t.Count, Assigned: t.Assignment != nil}
	for _, a := range t.Assignment {
		g.Assignments = append(g.Assignments, &metadatav1.BrokerIDs{Ids: a.Replicas})
	}
	return g
}
