package source

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Groups lists the groups that a broker coordinates, and that the login may describe. A group has a state from Kafka
// 2.6 on, and a type from 3.8 on. While the broker loads some of its groups, it returns the others and an error.
//
// This is the way to find a coordinator. FindCoordinator would create __consumer_offsets on the source.
func (c *Cluster) Groups(ctx context.Context, broker int32) ([]kmsg.ListGroupsResponseGroup, error) {
	resp, err := c.Request(ctx, broker, &kmsg.ListGroupsRequest{Version: 5})
	if err != nil {
		return nil, err
	}
	listed := resp.(*kmsg.ListGroupsResponse)
	return listed.Groups, kerr.ErrorForCode(listed.ErrorCode)
}

// GroupOffsets returns all offsets of the first few groups, in their order. Their coordinator is the broker. Before
// Kafka 3.0 that is one group.
//
// From Kafka 2.5 on, a partition has UNSTABLE_OFFSET_COMMIT while a transaction can still change its offset (KIP-447).
func (c *Cluster) GroupOffsets(
	ctx context.Context, broker int32, groups []string,
) ([]kmsg.OffsetFetchResponseGroup, error) {
	req := &kmsg.OffsetFetchRequest{Version: severalGroupsVersion, Group: groups[0], RequireStable: true}
	found, places := make([]kmsg.OffsetFetchResponseGroup, len(groups)), map[string]int{}
	for i, id := range groups {
		req.Groups, places[id] = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: id}), i
		found[i] = kmsg.OffsetFetchResponseGroup{Group: id, ErrorCode: kerr.UnknownServerError.Code}
	}
	answer, err := c.Request(ctx, broker, req)
	if err != nil {
		return nil, err
	}
	resp := answer.(*kmsg.OffsetFetchResponse)
	if req.Version >= severalGroupsVersion {
		for _, g := range resp.Groups {
			if i, asked := places[g.Group]; asked {
				found[i] = g
			}
		}
		return found, nil
	}
	found[0].ErrorCode = resp.ErrorCode
	for _, t := range resp.Topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition(p))
		}
		found[0].Topics = append(found[0].Topics, topic)
	}
	return found[:1], nil
}

// severalGroupsVersion is the first version of OffsetFetch with a list of groups (KIP-709).
const severalGroupsVersion = 8
