package controller

import (
	"bytes"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// RefuseLate makes a decision that refuses requests of clients that may be gone. A broker that was paused forwards what clients sent before,
// and those have given up and repeated it elsewhere. Example: a late DeleteTopics would delete the topic that the client has created
// again.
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

// checkNotLate compares what the forwarding broker knew when the request arrived there with what has changed since.
func (e *Env) checkNotLate(img *fsm.Image, rc *controllerv1.RequestContext) *Refusal {
	if by := rc.GetForwardedBy(); by != nil {
		b, ok := img.Broker(by.GetBrokerId())
		if !ok || by.GetMetadataOffset() < max(b.Epoch, e.Liveness.lastFencing(b.ID)) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_REQUEST_LATE,
				"broker %d was fenced after the request had arrived there, so the client may be gone; nothing was done, send the request again", by.GetBrokerId())
		}
	}
	for _, known := range rc.GetKnownTopics() {
		if topic, ok := img.TopicByName(known.GetName()); ok && !bytes.Equal(topic.ID().Bytes(), known.GetTopicId()) {
			return refusal(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
				"topic %.60q was deleted and created again after the request had arrived; nothing was done, send the request again if it means the new topic",
				known.GetName())
		}
	}
	return nil
}
