package kafka

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/wire"
)

// doctorClientID marks the requests of `skiff doctor`.
const doctorClientID = "skiff-doctor"

// subject is what a request was about, as far as its response does not show that.
type subject struct {
	group, transactionalID string
	// denial is the last operation that the ACLs denied, or nil.
	denial *access.Event
	// dryRun is set for validateOnly. Its errors are answers, and refuse nothing.
	dryRun bool
}

// groupLookups are the requests for which GROUP_ID_NOT_FOUND is an answer, and not a refusal.
var groupLookups = []kmsg.Key{kmsg.DescribeGroups, kmsg.ConsumerGroupDescribe, kmsg.OffsetFetch, kmsg.DeleteGroups}

// refuse adds an event of this connection to the broker's refusals, without a log line.
func (c *conn) refuse(reason string, fields ...any) {
	c.server.refusals.Add(refusal.Event{Reason: reason, Fields: append(fields, "client", c.peer, "listener", c.listener)})
}

// reportUnanswered adds a request to the refusals if its connection has ended during a long wait. A consumer that stops
// normally ends a shorter one.
func (c *conn) reportUnanswered(ctx context.Context, req request, begun time.Time) {
	if ctx.Err() != nil && time.Since(begun) > time.Second && !c.isFollower(req.header) {
		c.refuse("the other side closed the connection while its request waited", "request", kmsg.NameForKey(req.header.Key),
			"waited", time.Since(begun).Round(time.Millisecond), "client_id", req.header.ClientID)
	}
}

// reportErrors adds each error code of a response to the broker's refusals, once. Other brokers and `skiff doctor`
// report the failures of their requests themselves.
func (c *conn) reportErrors(header wire.RequestHeader, about subject, resp kmsg.Response) {
	if about.dryRun || isUnknownApiVersions(header) || header.ClientID == doctorClientID || c.isFollower(header) ||
		header.Key == kmsg.AddPartitionsToTxn.Int16() && c.isTransactionPeer(header) {
		return
	}
	var seen []int16
	eachError(resp, func(code int16, parent, item reflect.Value) {
		if slices.Contains(seen, code) {
			return
		}
		seen = append(seen, code)
		key, event := kmsg.Key(header.Key), refusal.Event{Reason: errorName(code)}
		if refusal.Omits(event.Reason) || code == kerr.GroupIDNotFound.Code && slices.Contains(groupLookups, key) {
			return
		}
		topic := cmp.Or(c.server.topicOf(item), c.server.topicOf(parent))
		if code == kerr.UnknownTopicOrPartition.Code && (key == kmsg.Metadata || key == kmsg.Produce) {
			image := c.server.config.Image
			event.Holds = func() bool { _, exists := image().TopicByName(topic); return !exists }
		}
		event.Fields = []any{"request", apiNames()[key], "client", c.peer, "principal", c.principal, "listener", c.listener}
		if d := about.denial; d != nil {
			event.Fields = append(event.Fields, "denied", d.Operation, "resource", d.Resource, "reason", d.Reason)
		}
		event.Fields = append(event.Fields, "topic", topic,
			"partition", fieldText(item, "Partition"), "name", fieldText(item, "ResourceName"),
			"group", cmp.Or(fieldText(item, "Group"), about.group), "transactional_id", about.transactionalID,
			"error", fieldText(item, "ErrorMessage"), "client_id", header.ClientID)
		c.server.refusals.Add(event)
	})
}

// topicOf returns the topic that a part of a response names, or "".
func (s *Server) topicOf(v reflect.Value) string {
	name := fieldText(v, "Topic")
	if id := v.FieldByName("TopicID"); name == "" && id.IsValid() && s.isOpen() {
		raw, _ := id.Interface().([16]byte)
		return topicName(s.config.Image(), fsm.UUID(raw))
	}
	return name
}

// fieldText returns "" if the struct lacks the field, or if it is nil.
func fieldText(v reflect.Value, name string) string {
	if f := reflect.Indirect(v.FieldByName(name)); f.IsValid() {
		return fmt.Sprint(f)
	}
	return ""
}
