package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/authorizer"
)

// DescribeTopicPartitions, key 75, version 0: describes topics page by page, including their eligible leader replicas
// (KIP-966). An empty topic list means all topics.
//
// The requested page size is clamped to between 1 and 2,000 partitions. With an invalid cursor, each listed topic gets
// INVALID_REQUEST. If no topic is listed, the response is then empty, as in Kafka.
var describeTopicPartitionsAPI = api{
	key:        75,
	advertised: versions(0, 0),
	served:     versions(0, 0),
	listing:    true,
	guard:      guard{topics: authorizer.Describe},
	handle:     handled((*Server).describeTopicPartitions),
}

// describedPartitionsMax is Kafka's max.request.partition.size.limit.
const describedPartitionsMax = 2_000

func (s *Server) describeTopicPartitions(_ context.Context, c *call, req *kmsg.DescribeTopicPartitionsRequest) (kmsg.Response, error) {
	img := s.config.Image()
	resp := newResponse[*kmsg.DescribeTopicPartitionsResponse](req)
	resp.Topics = []kmsg.DescribeTopicPartitionsResponseTopic{}
	if !validCursor(req) {
		for _, t := range req.Topics {
			m := kmsg.NewDescribeTopicPartitionsResponseTopic()
			m.Topic, m.ErrorCode = kmsg.StringPtr(t.Topic), kerr.InvalidRequest.Code
			m.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
			resp.Topics = append(resp.Topics, m)
		}
		return resp, nil
	}
	d := &topicDescriber{img: img, call: c, version: metadataVersionWithoutGaps, operations: true}
	remaining := min(max(int(req.ResponsePartitionLimit), 1), describedPartitionsMax)
	for _, name := range d.namesFromCursor(req) {
		first := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			first = req.Cursor.Partition
		}
		if remaining == 0 {
			resp.NextCursor = cursorAt(name, first)
			break
		}
		topic, next := d.page(name, first, remaining)
		remaining -= len(topic.Partitions)
		resp.Topics = append(resp.Topics, topic)
		if next >= 0 {
			resp.NextCursor = cursorAt(name, next)
			break
		}
	}
	return resp, nil
}

// validCursor rejects a cursor with a negative partition, or with a topic that the request does not include.
func validCursor(req *kmsg.DescribeTopicPartitionsRequest) bool {
	if req.Cursor == nil {
		return true
	}
	named := func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic == req.Cursor.Topic }
	return req.Cursor.Partition >= 0 && (len(req.Topics) == 0 || slices.ContainsFunc(req.Topics, named))
}

// metadataVersionWithoutGaps is the Metadata version whose rules this API follows.
const metadataVersionWithoutGaps = 12

func cursorAt(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	cursor := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	cursor.Topic, cursor.Partition = topic, partition
	return &cursor
}

// namesFromCursor returns the sorted topic names, starting at the cursor. It omits hidden topics from the list of all
// topics, so that the next cursor cannot name one.
func (d *topicDescriber) namesFromCursor(req *kmsg.DescribeTopicPartitionsRequest) []string {
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if len(req.Topics) == 0 {
		for t := range d.img.Topics() {
			if d.call.rights.Visible(authorizer.Describe, authorizer.Topic(t.Name())) {
				names = append(names, t.Name())
			}
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if req.Cursor == nil {
		return names
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.Compare(name, req.Cursor.Topic) < 0 })
}

// page describes as many partitions of a topic as fit on the page. next is the first partition left out, or -1 if the
// topic is complete.
func (d *topicDescriber) page(name string, first int32, remaining int) (topic kmsg.DescribeTopicPartitionsResponseTopic, next int32) {
	m := kmsg.NewDescribeTopicPartitionsResponseTopic()
	m.Topic = kmsg.StringPtr(name)
	m.Partitions = []kmsg.DescribeTopicPartitionsResponseTopicPartition{}
	if !d.call.authorizeTopic(name) {
		m.ErrorCode = kerr.TopicAuthorizationFailed.Code
		return m, -1
	}
	m.IsInternal, m.AuthorizedOperations = fsm.IsInternalTopic(name), int32(d.call.rights.Operations(authorizer.Topic(name)))
	t, ok := d.img.TopicByName(name)
	if !ok {
		described, _ := d.byName(name)
		m.ErrorCode = described.ErrorCode
		return m, -1
	}
	m.TopicID = t.ID()
	for i := first; i < t.NumPartitions(); i++ {
		if len(m.Partitions) == remaining {
			return m, i
		}
		p, _ := t.Partition(i)
		m.Partitions = append(m.Partitions, d.partitionWithELR(fsm.PartitionID{Topic: t.ID(), Partition: i}, p))
	}
	return m, -1
}

func (d *topicDescriber) partitionWithELR(id fsm.PartitionID, p fsm.Partition) kmsg.DescribeTopicPartitionsResponseTopicPartition {
	described := d.partition(id, p)
	m := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
	m.ErrorCode, m.Partition, m.LeaderID, m.LeaderEpoch = described.ErrorCode, id.Partition, described.Leader, p.LeaderEpoch
	if m.ErrorCode != 0 && p.Leader == fsm.NoLeader {
		m.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	m.Replicas, m.ISR, m.OfflineReplicas = described.Replicas, described.ISR, described.OfflineReplicas
	m.EligibleLeaderReplicas, m.LastKnownELR = notNil(p.ELR), notNil(p.LastKnownELR)
	return m
}
