package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// groupPatience is how long a member of a group may take to get its records.
const groupPatience = 30 * time.Second

// groupMembers are real clients that join a group, read n records, commit and leave.
var groupMembers = map[string]func(t *testing.T, ctx context.Context, address, group string, n int) []string{
	"kcat":     readAsKcat,
	"franz-go": readAsFranz,
	"sarama":   readAsSarama,
	"kafka-go": readAsKafkaGo,
}

// One member reads some records, commits and leaves. The next must continue at the committed offset.
func TestClientsConsumeAsAGroup(t *testing.T) {
	ts, address := singleBroker(t, nil)
	ts.createHere(t, &controllerv1.CreatableTopic{Name: "orders", NumPartitions: 1})
	producer := kgoClient(t, address, kgo.DefaultProduceTopic("orders"))
	var all []string
	for i := range 10 {
		all = append(all, fmt.Sprint("order ", i))
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord(all[i])).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	for name, read := range groupMembers {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), groupPatience)
			defer cancel()
			first := read(t, ctx, address, name, 4)
			second := read(t, ctx, address, name, 6)
			if got := append(first, second...); len(first) != 4 || !slices.Equal(got, all) {
				t.Errorf("the first member read %q, the second %q", first, second)
			}
			offsets, err := kadm.NewClient(producer).FetchOffsets(ctx, name)
			if o, ok := offsets.Lookup("orders", 0); err != nil || !ok || o.At != 10 {
				t.Errorf("committed %+v, %v", offsets, err)
			}
		})
	}
}

func readAsKcat(t *testing.T, _ context.Context, address, group string, n int) []string {
	out := kcat(t, address, "", "-G", group, "-c", fmt.Sprint(n), "-X", "auto.offset.reset=earliest", "orders")
	return strings.Split(strings.TrimSpace(out), "\n")
}

func readAsFranz(t *testing.T, ctx context.Context, address, group string, n int) (values []string) {
	client := kgoClient(t, address, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer client.Close()
	for len(values) < n {
		fetches := client.PollRecords(ctx, n-len(values))
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		for _, r := range fetches.Records() {
			values = append(values, string(r.Value))
		}
		if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
			t.Fatal(err)
		}
	}
	return values
}

func readAsSarama(t *testing.T, ctx context.Context, address, group string, n int) []string {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	member, err := sarama.NewConsumerGroup([]string{address}, group, config)
	if err != nil {
		t.Fatal(err)
	}
	reader := &saramaReader{n: n}
	for len(reader.values) < n && ctx.Err() == nil && err == nil {
		err = member.Consume(ctx, []string{"orders"}, reader)
	}
	if err := errors.Join(err, member.Close()); err != nil {
		t.Fatal(err)
	}
	return reader.values
}

// saramaReader reads n records from the only partition.
type saramaReader struct {
	n      int
	values []string
}

func (*saramaReader) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaReader) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r *saramaReader) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		r.values = append(r.values, string(message.Value))
		session.MarkMessage(message, "")
		if len(r.values) == r.n {
			session.Commit()
			break
		}
	}
	return nil
}

func readAsKafkaGo(t *testing.T, ctx context.Context, address, group string, n int) (values []string) {
	reader := kafkago.NewReader(kafkago.ReaderConfig{
		Brokers: []string{address}, GroupID: group, Topic: "orders",
		StartOffset: kafkago.FirstOffset, MaxWait: 100 * time.Millisecond,
	})
	for range n {
		message, err := reader.FetchMessage(ctx)
		if err == nil {
			err = reader.CommitMessages(ctx, message)
		}
		if err != nil {
			t.Fatal(err)
		}
		values = append(values, string(message.Value))
	}
	if err := reader.Close(); err != nil {
		t.Fatal(err)
	}
	return values
}

func TestFindCoordinator(t *testing.T) {
	eachVersion(t, findCoordinatorAPI.served, func(t *testing.T, version int16) {
		ts := newTestServer(t, nil)
		ts.setImage(withTopic(t, ts.image(), fsm.OffsetsTopic, 9,
			testPartition{replicas: []int32{1, 2}, isr: []int32{1, 2}, leader: 2}))
		for kind, want := range map[int8]*kerr.Error{0: nil, 1: kerr.CoordinatorNotAvailable, 2: kerr.InvalidRequest} {
			if version == 0 && kind != 0 {
				continue // version 0 asks for groups only
			}
			req := kmsg.NewPtrFindCoordinatorRequest()
			req.CoordinatorKey, req.CoordinatorKeys, req.CoordinatorType = "g", []string{"g", "h"}, kind
			resp := ask[*kmsg.FindCoordinatorResponse](t, ts, req, version)
			code, node, host, port := resp.ErrorCode, resp.NodeID, resp.Host, resp.Port
			if version >= 4 {
				if len(resp.Coordinators) != 2 || resp.Coordinators[1].Key != "h" {
					t.Fatalf("type %d: %+v", kind, resp)
				}
				second := resp.Coordinators[1]
				code, node, host, port = second.ErrorCode, second.NodeID, second.Host, second.Port
			}
			switch {
			case want == nil && (code != 0 || node != 2 || host != "two.example" || port != 9192):
				t.Errorf("the coordinator of groups: %+v", resp)
			case want != nil && (code != want.Code || node != -1):
				t.Errorf("type %d: %+v, want %v", kind, resp, want)
			}
		}
	})
}

// The first request creates __consumer_offsets and waits for it.
func TestTheFirstFindCoordinatorSucceeds(t *testing.T) {
	ts, _ := singleBroker(t, nil)
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKey = "g"
	if resp := ask[*kmsg.FindCoordinatorResponse](t, ts, req, 3); resp.ErrorCode != 0 || resp.NodeID != 1 {
		t.Errorf("%+v", resp)
	}
}

// A re-created topic has no committed offsets, and commits to an unknown topic fail, in every version.
func TestOffsetsBelongToATopicID(t *testing.T) {
	ts := newTestServer(t, nil)
	ts.setImage(withTopic(t, ts.image(), fsm.OffsetsTopic, 9,
		testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
	offset := int64(0)
	eachVersion(t, offsetCommitAPI.served, func(t *testing.T, version int16) {
		offset++
		req := kmsg.NewPtrOffsetCommitRequest()
		req.Group, req.Generation = "g", -1
		p, beyond := kmsg.NewOffsetCommitRequestTopicPartition(), kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = 1, offset
		beyond.Partition, beyond.Offset = 2, offset
		req.Topics = []kmsg.OffsetCommitRequestTopic{
			{Topic: "foo", TopicID: uuid(7), Partitions: []kmsg.OffsetCommitRequestTopicPartition{beyond, p}},
			{Topic: "nosuch", Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}},
		}
		var resp *kmsg.OffsetCommitResponse
		for resp == nil || resp.Topics[0].Partitions[0].ErrorCode == kerr.CoordinatorLoadInProgress.Code {
			resp = ask[*kmsg.OffsetCommitResponse](t, ts, req, version)
		}
		name, missing := "nosuch", kerr.UnknownTopicOrPartition
		if version >= offsetTopicIDVersion {
			name, missing = "", kerr.UnknownTopicID
		}
		known, unknown := resp.Topics[0], resp.Topics[1]
		if known.Partitions[0].ErrorCode != 0 || unknown.Topic != name || unknown.Partitions[0].ErrorCode != missing.Code ||
			len(known.Partitions) != 2 || known.Partitions[1].Partition != 2 ||
			known.Partitions[1].ErrorCode != kerr.UnknownTopicOrPartition.Code {
			t.Errorf("%+v", resp)
		}
		checkOffsets(t, ts, offset)
	})
	deleted := ask[*kmsg.OffsetDeleteResponse](t,
		ts, &kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{
			{Topic: "foo", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{Partition: 2}, {Partition: 0}}},
		}}, 0)
	if got := fmt.Sprint(deleted.Topics); got != "[{foo [{0 0} {2 3}]}]" {
		t.Errorf("OffsetDelete of a partition that the topic lacks: %s", got)
	}
	old, _ := ts.image().TopicByName("foo")
	ts.setImage(withoutTopic(t, ts.image(), old.ID()))
	checkOffsets(t, ts, -1)
	ts.setImage(withTopic(t, ts.image(), "foo", 8, testPartition{replicas: []int32{1}, isr: []int32{1}, leader: 1}))
	checkOffsets(t, ts, -1)
}

// checkOffsets checks group g's offset for foo-1 in every version, both by name and by listing all offsets.
func checkOffsets(t *testing.T, ts *testServer, want int64) {
	t.Helper()
	for version := offsetFetchAPI.served.Min; version <= offsetFetchAPI.served.Max; version++ {
		for _, all := range []bool{false, true} {
			if all && version < 2 {
				continue // this version cannot request all offsets
			}
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Group, req.Groups = "g", []kmsg.OffsetFetchRequestGroup{{Group: "g"}}
			if !all {
				req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: "foo", Partitions: []int32{1}}}
				req.Groups[0].Topics = []kmsg.OffsetFetchRequestGroupTopic{
					{Topic: "foo", TopicID: topicID(ts.image(), "foo"), Partitions: []int32{1}},
				}
			}
			resp := ask[*kmsg.OffsetFetchResponse](t, ts, req, version)
			got := int64(-1)
			for _, topic := range resp.Topics {
				got = topic.Partitions[0].Offset
			}
			if version >= severalGroupsVersion {
				for _, topic := range resp.Groups[0].Topics {
					got = topic.Partitions[0].Offset
				}
			}
			if got != want {
				t.Errorf("version %d, all %t: offset %d, want %d: %+v", version, all, got, want, resp)
			}
		}
	}
}
