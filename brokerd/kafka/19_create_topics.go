package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// CreateTopics, key 19, versions 0 to 7: creates topics. Any broker forwards it to the active controller.
//
// Each topic succeeds or fails separately; a duplicate name gets a single INVALID_REQUEST. The response waits until
// this broker has applied the change; see awaitMetadata. After REQUEST_TIMED_OUT the outcome is unknown, as in Kafka,
// so a retry can return TOPIC_ALREADY_EXISTS.
//
// From version 5 the response lists each topic's configs, including the defaults, if the client may describe them.
var createTopicsAPI = api{
	key:        19,
	advertised: versions(0, 7),
	served:     versions(0, 7),
	alters:     true,
	guard:      guardInHandler("Create on the cluster or on the topic"),
	handle:     handled((*Server).createTopics),
}

func (s *Server) createTopics(ctx context.Context, c *call, req *kmsg.CreateTopicsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.CreateTopicsResponse](req)
	resp.Topics = []kmsg.CreateTopicsResponseTopic{}
	timeout := adminTimeout(req.TimeoutMillis)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	once, twice := splitDuplicates(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	for _, name := range twice {
		resp.Topics = append(resp.Topics,
			createFailed(name, kerr.InvalidRequest.Code, "the topic occurs twice in the request"))
	}
	once = slices.DeleteFunc(once, func(t kmsg.CreateTopicsRequestTopic) bool {
		allowed := c.authorizeCreate(t.Topic)
		if !allowed {
			resp.Topics = append(resp.Topics, createFailed(t.Topic, kerr.TopicAuthorizationFailed.Code, notAuthorized))
		}
		return !allowed
	})
	if len(once) == 0 {
		return resp, nil
	}
	ask := &controllerv1.CreateTopicsRequest{Context: c.quotaContext("CreateTopics", timeout, strictCreateTopics), ValidateOnly: req.ValidateOnly}
	for _, t := range once {
		ask.Topics = append(ask.Topics, creatable(t))
	}
	created, err := forwardMutation(ctx, ask.GetContext(), func() (*controllerv1.CreateTopicsResponse, error) {
		return s.config.Controller.CreateTopics(ctx, ask)
	})
	if err != nil {
		code := s.code(err)
		for _, t := range once {
			resp.Topics = append(resp.Topics, createFailed(t.Topic, code, clientMessage(err)))
		}
		return resp, nil
	}
	if !req.ValidateOnly {
		s.awaitMetadata(ctx, created.GetMetadataOffset())
	}
	resp.ThrottleMillis = created.GetThrottleMs()
	asked := make(map[string][]kmsg.CreateTopicsRequestTopicConfig, len(once))
	for _, t := range once {
		asked[t.Topic] = t.Configs
	}
	for _, t := range created.GetTopics() {
		resp.Topics = append(resp.Topics, s.createResult(c, t, asked[t.GetName()]))
	}
	return resp, nil
}

// creatable converts one requested topic to the controller's format.
func creatable(t kmsg.CreateTopicsRequestTopic) *controllerv1.CreatableTopic {
	c := &controllerv1.CreatableTopic{Name: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: int32(t.ReplicationFactor)}
	for _, a := range t.ReplicaAssignment {
		c.Assignments = append(c.Assignments,
			&controllerv1.ReplicaAssignment{PartitionId: a.Partition, BrokerIds: a.Replicas})
	}
	for _, e := range t.Configs {
		c.Configs = append(c.Configs, &controllerv1.TopicConfig{Key: e.Name, Value: e.Value})
	}
	return c
}

// createResult converts the controller's result for one topic to a response entry.
func (s *Server) createResult(c *call, t *controllerv1.CreateTopicResult, asked []kmsg.CreateTopicsRequestTopicConfig) kmsg.CreateTopicsResponseTopic {
	if e := t.GetError(); e != nil {
		return createFailed(t.GetName(), client.KafkaCode(e.GetCode()), e.GetMessage())
	}
	m := kmsg.NewCreateTopicsResponseTopic()
	m.Topic = t.GetName()
	copy(m.TopicID[:], t.GetTopicId())
	if !c.rights.Visible(authorizer.DescribeConfigs, authorizer.Topic(m.Topic)) {
		m.ConfigErrorCode, m.Configs = kerr.TopicAuthorizationFailed.Code, []kmsg.CreateTopicsResponseTopicConfig{}
		return m
	}
	m.NumPartitions, m.ReplicationFactor = t.GetNumPartitions(), int16(t.GetReplicationFactor())
	m.Configs = s.createdConfigs(asked)
	return m
}

// createdConfigs lists the configs of a new topic. It merges the request with the defaults, because after a dry run or
// a timeout the topic is not in the image.
func (s *Server) createdConfigs(asked []kmsg.CreateTopicsRequestTopicConfig) []kmsg.CreateTopicsResponseTopicConfig {
	list := []kmsg.CreateTopicsResponseTopicConfig{}
	img := s.config.Image()
	if img == nil {
		return list
	}
	set := make(map[string]*string, len(asked))
	for _, c := range asked {
		set[c.Name] = c.Value
	}
	const none = "" // no topic has this name, so it yields the defaults
	for _, v := range topicconfig.All(img, s.config.Static, none) {
		config := kmsg.NewCreateTopicsResponseTopicConfig()
		config.Name, config.Value, config.Source = v.Key.Name, kmsg.StringPtr(v.Value), int8(v.Source)
		if value, ok := set[config.Name]; ok {
			config.Value, config.Source = value, int8(topicconfig.SourceTopic)
		} else if !v.Listed() {
			continue
		}
		list = append(list, config)
	}
	return list
}

// createFailed returns the response entry for a topic that was not created.
func createFailed(name string, code int16, message string) kmsg.CreateTopicsResponseTopic {
	m := kmsg.NewCreateTopicsResponseTopic()
	m.Topic, m.ErrorCode, m.ErrorMessage = name, code, messageOf(message)
	m.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
	return m
}

// splitDuplicates returns the items whose key occurs once, in order, and the keys that occur more often.
func splitDuplicates[T any, K comparable](items []T, key func(T) K) (once []T, twice []K) {
	count := make(map[K]int, len(items))
	for _, item := range items {
		k := key(item)
		if count[k]++; count[k] == 2 {
			twice = append(twice, k)
		}
	}
	for _, item := range items {
		if count[key(item)] == 1 {
			once = append(once, item)
		}
	}
	return once, twice
}
