package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// adminTimeoutDefault applies if the client's timeout is zero or negative.
	adminTimeoutDefault = 30 * time.Second
	// adminTimeoutMax caps the client's timeout.
	adminTimeoutMax = 5 * time.Minute
)

// requestContext builds the context of a forwarded request. It identifies the client, and includes this broker's
// metadata offset and its ids for the given topics, so that the controller can reject a request that arrives late.
func (c *call) requestContext(kind string, timeout time.Duration, topics ...string) *controllerv1.RequestContext {
	rc := &controllerv1.RequestContext{
		RequestId: newRequestID(),
		Cause:     &metadatav1.Cause{Principal: c.conn.principal, ClientAddress: c.peer, RequestKind: kind},
		TimeoutMs: timeout.Milliseconds(),
	}
	if c.appliedOffset >= 0 {
		rc.ForwardedBy = &controllerv1.ForwardingBroker{BrokerId: c.server.config.NodeID, MetadataOffset: c.appliedOffset, BrokerEpoch: new(c.server.config.BrokerEpoch())}
	}
	if len(topics) > 0 {
		rc.KnownTopics = knownTopics(c.server.config.Image(), topics)
	}
	return rc
}

func newRequestID() []byte {
	id := make([]byte, 16)
	_, _ = rand.Read(id) // never returns an error
	return id
}

// awaitSerialTurn lets one delegation token request run at a time. The caller must call done after the handler.
//
// Every user may send these requests, and each can cost the controller milliseconds. Without turns, a user with many
// connections could fill the controller's queue, in which ISR changes wait too.
func (s *Server) awaitSerialTurn(ctx context.Context) (done func(), err error) {
	select {
	case s.serial <- struct{}{}:
		return func() { <-s.serial }, nil
	case <-time.After(adminTimeoutDefault):
		return nil, fmt.Errorf("a delegation token request waited %s for earlier ones", adminTimeoutDefault)
	case <-ctx.Done():
		return nil, errGone
	}
}

// knownTopics resolves topic names to ids. It skips unknown names.
func knownTopics(img *fsm.Image, names []string) []*controllerv1.KnownTopic {
	var list []*controllerv1.KnownTopic
	for _, name := range names {
		if t, ok := img.TopicByName(name); ok && (len(list) == 0 || list[len(list)-1].GetName() != name) {
			list = append(list, &controllerv1.KnownTopic{Name: name, TopicId: t.ID().Bytes()})
		}
	}
	return list
}

// adminTimeout applies the default and the cap to a request's timeout.
func adminTimeout(timeoutMillis int32) time.Duration {
	if timeoutMillis <= 0 {
		return adminTimeoutDefault
	}
	return min(time.Duration(timeoutMillis)*time.Millisecond, adminTimeoutMax)
}

// awaitMetadata waits until this broker has applied a committed change, so that the client can read its own write. A
// timeout is only logged, because the change has succeeded anyway.
func (s *Server) awaitMetadata(ctx context.Context, metadataOffset int64) {
	if err := s.config.Await(ctx, metadataOffset); err != nil {
		s.limited.Warn("responding before this broker has applied the metadata change",
			"metadata_offset", metadataOffset, "error", err)
	}
}

// messageOf converts an empty error message to null.
func messageOf(text string) *string {
	if text == "" {
		return nil
	}
	return kmsg.StringPtr(text)
}
