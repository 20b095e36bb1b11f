package kafka

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestRequestsWithTooManyItemsAreRejected(t *testing.T) {
	for name, req := range map[string]kmsg.Request{
		"Produce topics": &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: make([]kmsg.ProduceRequestTopic, requestItemsMax+1)},
		"Produce partitions": &kmsg.ProduceRequest{Version: 3, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
			{Partitions: make([]kmsg.ProduceRequestTopicPartition, requestItemsMax)},
		}},
		"coordinator keys": &kmsg.FindCoordinatorRequest{
			Version: 4, CoordinatorType: 1, CoordinatorKeys: make([]string, requestItemsMax+1),
		},
		"nested lists": &kmsg.OffsetFetchRequest{
			Version: 7, Topics: []kmsg.OffsetFetchRequestTopic{{Partitions: make([]int32, requestItemsMax)}},
		},
		"long string": &kmsg.OffsetFetchRequest{
			Version: 7, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: strings.Repeat("x", 1<<20)}},
		},
	} {
		c := newTestServer(t, nil).conn(t)
		// lifts the limit on the first request
		if _, err := c.Request(t.Context(), kmsg.NewPtrApiVersionsRequest()); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Request(t.Context(), req); err == nil {
			t.Errorf("%s: the request was served", name)
		}
	}
}

func TestDuplicatesDoNotMultiplyAResponse(t *testing.T) {
	const n = 1000
	ts := newTestServer(t, nil)
	configs := &kmsg.DescribeConfigsRequest{
		Resources: slices.Repeat([]kmsg.DescribeConfigsRequestResource{{ResourceType: 2, ResourceName: "foo"}}, n),
	}
	groups := &kmsg.DescribeGroupsRequest{Groups: make([]string, n)}
	offsetGroups := &kmsg.OffsetFetchRequest{Groups: make([]kmsg.OffsetFetchRequestGroup, n)}
	offsets := &kmsg.OffsetFetchRequest{Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "foo", Partitions: make([]int32, n)}}}
	for name, got := range map[string]int{
		"DescribeConfigs":        len(ask[*kmsg.DescribeConfigsResponse](t, ts, configs, 4).Resources),
		"DescribeGroups":         len(ask[*kmsg.DescribeGroupsResponse](t, ts, groups, 5).Groups),
		"OffsetFetch groups":     len(ask[*kmsg.OffsetFetchResponse](t, ts, offsetGroups, 8).Groups),
		"OffsetFetch partitions": len(ask[*kmsg.OffsetFetchResponse](t, ts, offsets, 1).Topics[0].Partitions),
	} {
		if got != 1+repeatsMax {
			t.Errorf("%s: %d entries, want %d", name, got, 1+repeatsMax)
		}
	}
}

func TestALongGroupIDIsNotCopiedForThousandsOfOffsets(t *testing.T) {
	req := &kmsg.OffsetCommitRequest{Group: strings.Repeat("g", 30_000)}
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: "foo", Partitions: make([]kmsg.OffsetCommitRequestTopicPartition, 2000)}}
	resp := ask[*kmsg.OffsetCommitResponse](t, newTestServer(t, nil), req, 2)
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != kerr.InvalidCommitOffsetSize.Code {
		t.Errorf("error code %d", code)
	}
}

func TestOneTopicIDUnderManyNamesIsDescribedOnce(t *testing.T) {
	req := &kmsg.MetadataRequest{
		Topics: []kmsg.MetadataRequestTopic{{TopicID: uuid(7), Topic: new("a")}, {TopicID: uuid(7), Topic: new("b")}},
	}
	if got := ask[*kmsg.MetadataResponse](t, newTestServer(t, nil), req, 12).Topics; len(got) != 1 {
		t.Errorf("%d entries, want 1", len(got))
	}
}
