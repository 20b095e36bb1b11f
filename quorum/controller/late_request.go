package controller

import (
	"bytes"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// RefuseLate wraps a decision so that it refuses requests that were delayed in a broker.
//
// Example: a client sends DeleteTopics to a paused broker and times out. It deletes the topic through another broker,
// creates it again and writes to it. When the first broker resumes, it forwards the old request, which would delete the
// new topic. The check uses metadata offsets and topic ids, because a deadline would need synchronized clocks.
func RefuseLate[Req, Resp any](decide func(*fsm.Image, *Env, Req) Decision[Resp]) func(*fsm.Image, *Env, Req) Decision[Resp] {
	return func(img *fsm.Image, env *Env, req Req) Decision[Resp] {
		if r, ok := any(req).(interface {
			GetContext() *controllerv1.RequestContext
		}); ok {
			if refused := env.checkNotLate(img, r.GetContext()); refused != nil {
				return Decision[Resp]{Refused: refused}
			}
		}
		return decide(img, env, req)
	}
}

// checkNotLate refuses a request that waited too long in the forwarding broker. That is the case if the broker was
// fenced in the meantime, or if a topic in the request was recreated.
//
// For example, a request has metadata offset 400, and its broker was fenced at 410. The request is refused even if the
// broker has been unfenced since. A pause that is too short for a fencing is caught only by the topic ids.
func (e *Env) checkNotLate(img *fsm.Image, rc *controllerv1.RequestContext) *Refusal {
	if refused := e.checkForwarder(img, rc.GetForwardedBy()); refused != nil {
		return refused
	}
	for _, known := range rc.GetKnownTopics() {
		if topic, ok := img.TopicByName(known.GetName()); ok && !bytes.Equal(topic.ID().Bytes(), known.GetTopicId()) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
				"topic %.60q was deleted and recreated after the request was sent; nothing was changed, send it again to apply it to the new topic",
				known.GetName())
		}
	}
	return nil
}

// checkForwarder refuses a request unless its broker is registered, has the current epoch, and was not fenced after it
// received the request. by is nil for a request that no broker has forwarded.
func (e *Env) checkForwarder(img *fsm.Image, by *controllerv1.ForwardingBroker) *Refusal {
	if by == nil {
		return nil
	}
	b, ok := img.Broker(by.GetBrokerId())
	switch {
	case !ok:
		return refusal(controllerv1.ErrorCode_ERROR_CODE_CLUSTER_AUTHORIZATION_FAILED,
			"broker %d is not registered, so it may not send this request", by.GetBrokerId())
	case by.BrokerEpoch != nil && by.GetBrokerEpoch() != b.Epoch,
		by.GetMetadataOffset() < max(b.Epoch, e.Liveness.lastFencing(b.ID)):
		return refusal(controllerv1.ErrorCode_ERROR_CODE_REQUEST_LATE,
			"the request may be outdated, because broker %d was fenced after receiving it; nothing was changed, send it again", b.ID)
	}
	return nil
}
