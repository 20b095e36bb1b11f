package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
)

// The expected responses are those of Kafka 4.1.1.
func TestDescribeTopicPartitionsFromACursor(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.setImage(withTopic(t, ts.image(), "bar", 8, testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
	for _, row := range []struct {
		topics    []string
		cursor    string
		partition int32
		limit     int32
		want      string
	}{
		{[]string{"bar", "foo"}, "foo", 1, 2000, "foo: 1"},
		{[]string{"bar", "foo"}, "foo", 99, 2000, "foo:"},
		{[]string{"bar", "foo"}, "zoo", 0, 2000, "bar: INVALID_REQUEST foo: INVALID_REQUEST"},
		{[]string{"bar", "foo"}, "eel", 0, 2000, "bar: INVALID_REQUEST foo: INVALID_REQUEST"},
		{[]string{"bar", "foo"}, "foo", -1, 2000, "bar: INVALID_REQUEST foo: INVALID_REQUEST"},
		{nil, "eel", 7, 2000, "foo: 0 1"},
		{nil, "zoo", 0, 2000, ""},
		{nil, "bar", -1, 2000, ""},
		{nil, "foo", 0, 0, "foo: 0 next foo-1"},
		{nil, "bar", 0, -1, "bar: 0 next foo-0"},
	} {
		req := kmsg.NewPtrDescribeTopicPartitionsRequest()
		cursor := kmsg.NewDescribeTopicPartitionsRequestCursor()
		cursor.Topic, cursor.Partition = row.cursor, row.partition
		req.Cursor, req.ResponsePartitionLimit = &cursor, row.limit
		for _, name := range row.topics {
			req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
		}
		if got := pageText(ask[*kmsg.DescribeTopicPartitionsResponse](t, ts, req, 0)); got != row.want {
			t.Errorf("%+v: %q", row, got)
		}
	}
}

// pageText formats the topics and the next cursor of a response.
func pageText(resp *kmsg.DescribeTopicPartitionsResponse) string {
	var words []string
	for _, topic := range resp.Topics {
		words = append(words, *topic.Topic+":")
		if topic.ErrorCode != 0 {
			words = append(words, kerr.TypedErrorForCode(topic.ErrorCode).Message)
		}
		for _, p := range topic.Partitions {
			words = append(words, fmt.Sprint(p.Partition))
		}
	}
	if resp.NextCursor != nil {
		words = append(words, fmt.Sprintf("next %s-%d", resp.NextCursor.Topic, resp.NextCursor.Partition))
	}
	return strings.Join(words, " ")
}

// The expected responses are those of Kafka 4.1.1.
func TestListConfigResources(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.setConfig(t, fsm.GroupResource("g"), "consumer.session.timeout.ms", "50000")
	for _, row := range []struct {
		version int16
		types   []int8
		code    int16
		want    string
	}{
		{0, nil, 0, ""},
		{1, nil, 0, "32 g, 4 1, 4 2, 2 foo"},
		{1, []int8{2}, 0, "2 foo"},
		{1, []int8{4, 16}, 0, "4 1, 4 2"},
		{1, []int8{8, 16, 32}, 0, "32 g"},
		{1, []int8{2, 99}, kerr.UnsupportedVersion.Code, ""},
	} {
		req := kmsg.NewPtrListConfigResourcesRequest()
		req.ResourceTypes = row.types
		resp := ask[*kmsg.ListConfigResourcesResponse](t, ts, req, row.version)
		var got []string
		for _, r := range resp.ConfigResources {
			got = append(got, fmt.Sprint(r.Type, " ", r.Name))
		}
		if resp.ErrorCode != row.code || strings.Join(got, ", ") != row.want {
			t.Errorf("%+v: error %d, %q", row, resp.ErrorCode, got)
		}
	}
}

// Tools must get results before the first transaction has created __transaction_state.
func TestTransactionsAreListedWithoutTheirTopic(t *testing.T) {
	ts := newTestServer(t, nil)
	list := kmsg.NewPtrListTransactionsRequest()
	list.StateFilters = []string{"Ongoing", "Nonsense"}
	if resp := ask[*kmsg.ListTransactionsResponse](t, ts, list, 2); resp.ErrorCode != 0 ||
		len(resp.TransactionStates) > 0 || !slices.Equal(resp.UnknownStateFilters, []string{"Nonsense"}) {
		t.Errorf("listed %+v", resp)
	}
	list.TransactionalIDPattern = kmsg.StringPtr("(")
	if resp := ask[*kmsg.ListTransactionsResponse](t, ts, list, 2); resp.ErrorCode != kerr.InvalidRegularExpression.Code {
		t.Errorf("a bad pattern: %d", resp.ErrorCode)
	}
	describe := kmsg.NewPtrDescribeTransactionsRequest()
	describe.TransactionalIDs = []string{"a", ""}
	states := ask[*kmsg.DescribeTransactionsResponse](t, ts, describe, 0).TransactionStates
	if len(states) != 2 || states[0].ErrorCode != kerr.NotCoordinator.Code ||
		states[1].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("described %+v", states)
	}
}
