package conformance

import "github.com/twmb/franz-go/pkg/kmsg"

// consumers returns the steps of a KIP-848 group with one static member. They use the topic of the transactions.
func consumers() []Step {
	type heartbeat = kmsg.ConsumerGroupHeartbeatRequest
	const group = "consumers"
	beat := func(name string, epoch int32, change func(*heartbeat)) Step {
		return Step{Name: "consumer: " + name, Request: func(func(string) [16]byte) kmsg.Request {
			req := &heartbeat{Group: group, MemberID: "m", InstanceID: new("i"), MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
			if epoch == 0 {
				req.RebalanceTimeoutMillis, req.SubscribedTopicNames, req.Topics = 60_000, []string{"tx"}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
			}
			change(req)
			return req
		}, Hear: func(resp kmsg.Response) {
			resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorMessage = nil // Skiff has its own texts
		}}
	}
	fixed := func(name string, req kmsg.Request) Step {
		return Step{Name: "consumer: " + name, Request: func(func(string) [16]byte) kmsg.Request { return req }}
	}
	unchanged := func(*heartbeat) {}
	successor := func(h *heartbeat) { h.MemberID = "successor" }
	return []Step{
		beat("heartbeat without a group", 1, unchanged),
		beat("join without a subscription", 0, func(h *heartbeat) { h.SubscribedTopicNames = nil }),
		beat("join with an unknown assignor", 0, func(h *heartbeat) { h.ServerAssignor = new("sticky") }),
		beat("join with an invalid expression", 0, func(h *heartbeat) { h.SubscribedTopicRegex = new("[") }),
		beat("join", 0, unchanged),
		beat("heartbeat", 2, unchanged),
		beat("heartbeat with a later epoch", 3, unchanged),
		beat("heartbeat with an earlier epoch", 1, unchanged),
		beat("heartbeat of an unknown member", 2, func(h *heartbeat) { h.MemberID, h.InstanceID = "unknown", nil }),
		beat("join with an instance id in use", 0, successor),
		fixed("commit with version 8", &kmsg.OffsetCommitRequest{Group: group,
			MemberID: "m", Generation: 2, Topics: []kmsg.OffsetCommitRequestTopic{
				{Topic: "tx", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 1)},
			}}),
		fixed("describe as a classic group", &kmsg.DescribeGroupsRequest{Groups: []string{group}}),
		fixed("delete with a member", &kmsg.DeleteGroupsRequest{Groups: []string{group}}),
		beat("leave for a restart", -2, unchanged),
		beat("join after the restart", 0, successor),
		beat("heartbeat of the replaced member", 2, unchanged),
		beat("leave", -1, successor),
		fixed("describe when empty", &kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}),
		fixed("delete when empty", &kmsg.DeleteGroupsRequest{Groups: []string{group}}),
	}
}
