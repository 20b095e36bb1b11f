package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// DeleteTopics, key 20, versions 0 to 6: deletes topics. Any broker forwards it to the active controller.
//
// Version 6 accepts topic ids as well as names. A duplicate entry gets a single INVALID_REQUEST. The response waits
// until this broker has applied the change.
var deleteTopicsAPI = api{
	key:        20,
	advertised: versions(0, 6),
	served:     versions(0, 6),
	alters:     true,
	guard:      guard{topics: authorizer.Delete, note: "Delete on the cluster also suffices"},
	handle:     handled((*Server).deleteTopics),
}

// deletable is a topic name and id, as the client sent them.
type deletable struct {
	name string
	id   [16]byte
}

func (s *Server) deleteTopics(ctx context.Context, c *call, req *kmsg.DeleteTopicsRequest) (kmsg.Response, error) {
	resp := newResponse[*kmsg.DeleteTopicsResponse](req)
	resp.Topics = []kmsg.DeleteTopicsResponseTopic{}
	timeout := adminTimeout(req.TimeoutMillis)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	once, twice := splitDuplicates(deletables(req), func(d deletable) deletable { return d })
	for _, d := range twice {
		resp.Topics = append(resp.Topics, deleteFailed(d, kerr.InvalidRequest.Code, "the topic occurs twice in the request"))
	}
	if img := s.config.Image(); !c.rights.Has(authorizer.Delete, authorizer.Cluster()) {
		once = slices.DeleteFunc(once, func(d deletable) bool {
			failure := c.authorizeDelete(img, d)
			if failure.ErrorCode != 0 {
				resp.Topics = append(resp.Topics, failure)
			}
			return failure.ErrorCode != 0
		})
	}
	if len(once) == 0 {
		return resp, nil
	}
	ask := &controllerv1.DeleteTopicsRequest{}
	var names []string
	for _, d := range once {
		names = append(names, d.name)
		topic := &controllerv1.DeletableTopic{Name: d.name}
		if d.id != ([16]byte{}) {
			topic.TopicId = d.id[:]
		}
		ask.Topics = append(ask.Topics, topic)
	}
	ask.Context = c.quotaContext("DeleteTopics", timeout, strictDeleteTopics, names...)
	deleted, err := forwardMutation(ctx, ask.GetContext(), func() (*controllerv1.DeleteTopicsResponse, error) {
		return s.config.Controller.DeleteTopics(ctx, ask)
	})
	if err != nil {
		code := s.code(err)
		for _, d := range once {
			resp.Topics = append(resp.Topics, deleteFailed(d, code, clientMessage(err)))
		}
		return resp, nil
	}
	s.awaitMetadata(ctx, deleted.GetMetadataOffset())
	resp.ThrottleMillis = deleted.GetThrottleMs()
	for _, t := range deleted.GetTopics() {
		resp.Topics = append(resp.Topics, deleteResult(t))
	}
	return resp, nil
}

// authorizeDelete returns the response entry for a topic that the client may not delete, or an entry without an error.
// Only a client with Describe learns whether a name exists, or which name an id has.
func (c *call) authorizeDelete(img *fsm.Image, d deletable) (failure kmsg.DeleteTopicsResponseTopic) {
	if d.name == "" && d.id != ([16]byte{}) {
		t, ok := img.Topic(d.id)
		switch {
		case !ok: // the controller may know the id already, but it would delete the topic unchecked
			return deleteFailed(d, kerr.UnknownTopicID.Code, "this broker knows no topic with this id")
		case c.authorizeTopic(t.Name()):
			return failure
		case c.rights.Visible(authorizer.Describe, authorizer.Topic(t.Name())):
			d.name = t.Name()
		}
		return deleteFailed(d, kerr.TopicAuthorizationFailed.Code, notAuthorized)
	}
	switch allowed := c.authorizeTopic(d.name); {
	case !c.rights.Authorize(authorizer.Describe, authorizer.Topic(d.name)):
	case allowed:
		return failure
	case topicID(img, d.name).IsZero():
		return deleteFailed(d, kerr.UnknownTopicOrPartition.Code, "the topic does not exist")
	}
	return deleteFailed(d, kerr.TopicAuthorizationFailed.Code, notAuthorized)
}

// deletables returns the requested topics. Version 6 moved them to a different field.
func deletables(req *kmsg.DeleteTopicsRequest) []deletable {
	var list []deletable
	for _, name := range req.TopicNames {
		list = append(list, deletable{name: name})
	}
	for _, t := range req.Topics {
		d := deletable{id: t.TopicID}
		if t.Topic != nil {
			d.name = *t.Topic
		}
		list = append(list, d)
	}
	return list
}

// deleteResult converts the controller's result for one topic to a response entry.
func deleteResult(t *controllerv1.DeleteTopicResult) kmsg.DeleteTopicsResponseTopic {
	d := deletable{name: t.GetName()}
	copy(d.id[:], t.GetTopicId())
	if e := t.GetError(); e != nil {
		return deleteFailed(d, client.KafkaCode(e.GetCode()), e.GetMessage())
	}
	return deleteFailed(d, 0, "")
}

// deleteFailed returns a response entry with the given error code, which may be 0.
func deleteFailed(d deletable, code int16, message string) kmsg.DeleteTopicsResponseTopic {
	m := kmsg.NewDeleteTopicsResponseTopic()
	m.TopicID, m.ErrorCode, m.ErrorMessage = d.id, code, messageOf(message)
	m.Topic = messageOf(d.name)
	return m
}
