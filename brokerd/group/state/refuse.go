package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
)

// Refuse returns an error response to a group request. Depending on the API, the code is set at the top level, per
// group or per partition.
func Refuse(request kmsg.Request, refusal *kerr.Error) kmsg.Response {
	code := refusal.Code
	resp := request.ResponseKind()
	switch req := request.(type) {
	case *kmsg.ConsumerGroupHeartbeatRequest, *consumer.Heartbeat:
		resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode = code
	case *kmsg.ConsumerGroupDescribeRequest:
		r := resp.(*kmsg.ConsumerGroupDescribeResponse)
		for _, id := range req.Groups {
			out := kmsg.NewConsumerGroupDescribeResponseGroup()
			out.Group, out.ErrorCode = id, code
			r.Groups = append(r.Groups, out)
		}
	case *kmsg.JoinGroupRequest:
		r := resp.(*kmsg.JoinGroupResponse)
		r.ErrorCode, r.MemberID, r.Members = code, req.MemberID, []kmsg.JoinGroupResponseMember{}
	case *kmsg.SyncGroupRequest:
		r := resp.(*kmsg.SyncGroupResponse)
		r.ErrorCode, r.MemberAssignment = code, []byte{}
	case *kmsg.HeartbeatRequest:
		resp.(*kmsg.HeartbeatResponse).ErrorCode = code
	case *kmsg.LeaveGroupRequest:
		resp.(*kmsg.LeaveGroupResponse).ErrorCode = code
	case *kmsg.OffsetCommitRequest:
		resp.(*kmsg.OffsetCommitResponse).Topics = refuseCommit(req, code)
	case *kmsg.TxnOffsetCommitRequest:
		return txnResponse(req, refuseCommit(plainCommit(req), code))
	case *TxnCommit:
		return Refuse(req.TxnOffsetCommitRequest, refusal)
	case *Marker:
		return &MarkerResult{Refusal: refusal}
	case *Progress:
		return &ProgressResult{ListGroupsResponse: kmsg.ListGroupsResponse{ErrorCode: code}}
	case *Copy:
		return &CopyResult{ListGroupsResponse: kmsg.ListGroupsResponse{ErrorCode: code}}
	case *kmsg.OffsetFetchRequest:
		refuseFetch(req, resp.(*kmsg.OffsetFetchResponse), code)
	case *kmsg.OffsetDeleteRequest:
		resp.(*kmsg.OffsetDeleteResponse).ErrorCode = code
	case *kmsg.ListGroupsRequest:
		resp.(*kmsg.ListGroupsResponse).ErrorCode = code
	case *kmsg.DescribeGroupsRequest:
		r := resp.(*kmsg.DescribeGroupsResponse)
		for _, id := range req.Groups {
			out := kmsg.NewDescribeGroupsResponseGroup()
			out.Group, out.ErrorCode, out.Members = id, code, []kmsg.DescribeGroupsResponseGroupMember{}
			r.Groups = append(r.Groups, out)
		}
	case *kmsg.DeleteGroupsRequest:
		r := resp.(*kmsg.DeleteGroupsResponse)
		for _, id := range req.Groups {
			out := kmsg.NewDeleteGroupsResponseGroup()
			out.Group, out.ErrorCode = id, code
			r.Groups = append(r.Groups, out)
		}
	}
	return resp
}

// refuseCommit sets the error on every partition, because OffsetCommit has no top-level error code.
func refuseCommit(req *kmsg.OffsetCommitRequest, code int16) []kmsg.OffsetCommitResponseTopic {
	topics := make([]kmsg.OffsetCommitResponseTopic, 0, len(req.Topics))
	for _, t := range req.Topics {
		out := kmsg.NewOffsetCommitResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			partition := kmsg.NewOffsetCommitResponseTopicPartition()
			partition.Partition, partition.ErrorCode = p.Partition, code
			out.Partitions = append(out.Partitions, partition)
		}
		topics = append(topics, out)
	}
	return topics
}

func refuseFetch(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse, code int16) {
	for _, g := range req.Groups {
		out := kmsg.NewOffsetFetchResponseGroup()
		out.Group, out.ErrorCode, out.Topics = g.Group, code, []kmsg.OffsetFetchResponseGroupTopic{}
		resp.Groups = append(resp.Groups, out)
	}
}
