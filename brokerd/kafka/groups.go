package kafka

import (
	"context"
	"net"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// groupIDBytesMax is the longest group id that fits into a record of __consumer_offsets.
const groupIDBytesMax = 1<<15 - 1

// groupRequest checks the guard's operation on the group, and passes the request to the coordinator.
func (s *Server) groupRequest(ctx context.Context, c *call, group string, req kmsg.Request) kmsg.Response {
	if !c.authorizeGroup(group) {
		return groupDenied(req)
	}
	return s.authorizedGroupRequest(ctx, c, group, req)
}

func groupDenied(req kmsg.Request) kmsg.Response {
	resp := state.Refuse(req, kerr.GroupAuthorizationFailed)
	if join, ok := resp.(*kmsg.JoinGroupResponse); ok {
		join.MemberID = "" // as in Kafka
	}
	return resp
}

// authorizedGroupRequest validates the group id and passes the request to the coordinator. The caller has called
// authorizeGroup.
func (s *Server) authorizedGroupRequest(ctx context.Context, c *call, group string, req kmsg.Request) kmsg.Response {
	if len(group) > groupIDBytesMax || group == "" && requiresGroupID(req) {
		return state.Refuse(req, kerr.InvalidGroupID)
	}
	if keysTooLarge(group, req, c.items) {
		return state.Refuse(req, kerr.InvalidCommitOffsetSize)
	}
	host, _, err := net.SplitHostPort(c.peer)
	if err != nil {
		host = c.peer
	}
	ctx, cancel := s.untilDraining(ctx)
	defer cancel()
	// Kafka reports the host with a leading slash, as Java's InetAddress prints it.
	groupCall := machine.Call{Request: req, ClientID: c.header.ClientID, Host: "/" + host, Connection: c.conn.number, SentAfter: c.conn.sentAfter}
	switch req.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest:
		// These can wait for minutes. The coordinator copies what it needs and counts it against its own budget.
		groupCall.Accepted = c.frame.release
	}
	return s.config.Groups.Handle(ctx, group, groupCall)
}

// offsetKeyBytesMax bounds the copies of the group id in the records of one request.
const offsetKeyBytesMax = 32 << 20

// keysTooLarge reports whether a request would exceed offsetKeyBytesMax. Every offset record repeats the group id.
func keysTooLarge(group string, req kmsg.Request, items int) bool {
	switch req.(type) {
	case *kmsg.OffsetCommitRequest, *kmsg.OffsetDeleteRequest, *state.TxnCommit:
		return int64(len(group))*int64(items) > offsetKeyBytesMax
	default:
		return false
	}
}

// requiresGroupID reports whether Kafka rejects an empty group id for this request type.
func requiresGroupID(req kmsg.Request) bool {
	switch req.(type) {
	case *kmsg.JoinGroupRequest, *kmsg.SyncGroupRequest,
		*kmsg.HeartbeatRequest, *kmsg.LeaveGroupRequest, *kmsg.OffsetDeleteRequest,
		*state.TxnCommit, *kmsg.ConsumerGroupDescribeRequest:
		return true
	default:
		return false
	}
}

// topicName returns the name of a topic, or "" if it does not exist.
func topicName(img *fsm.Image, id fsm.UUID) string {
	if t, ok := img.Topic(id); ok {
		return t.Name()
	}
	return ""
}

// topicID returns the id of a topic, or zero if it does not exist.
func topicID(img *fsm.Image, name string) fsm.UUID {
	if t, ok := img.TopicByName(name); ok {
		return t.ID()
	}
	return fsm.UUID{}
}
