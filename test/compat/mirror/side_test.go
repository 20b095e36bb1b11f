package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// side is a client of Kafka or of Skiff.
type side struct {
	servers []string
	options []kgo.Opt
	admin   *kadm.Client
}

func connect(t *testing.T, servers []string, options ...kgo.Opt) side {
	t.Helper()
	s := side{servers: servers, options: append([]kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.MetadataMinAge(100 * time.Millisecond), kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}, options...)}
	s.admin = kadm.NewClient(s.client(t))
	return s
}

func (s side) bootstrap() string { return strings.Join(s.servers, ",") }

func (s side) client(t *testing.T, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(slices.Concat(s.options, options)...)
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// create creates a topic with a replica on each broker, and waits for its leaders. Each config is key=value.
func (s side) create(t *testing.T, topic string, partitions int32, configs ...string) {
	t.Helper()
	values := map[string]*string{}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		values[key] = &value
	}
	eventually(t, "create "+topic, func() error { // ZooKeeper deletes an earlier topic in the background
		_, err := s.admin.CreateTopic(within(t), partitions, int16(len(s.servers)), values, topic)
		return err
	})
	eventually(t, topic+" has leaders", func() error {
		_, err := offsetsOf(s.admin.ListEndOffsets(within(t), topic))
		return err
	})
}

// numbered returns n records for one partition. Their values are the prefix and a number.
func numbered(topic, prefix string, n int) (records []*kgo.Record) {
	for i := range n {
		records = append(records, &kgo.Record{
			Topic: topic, Key: fmt.Append(nil, "key-", i%50), Value: fmt.Append(nil, prefix, "-", i),
			Headers: []kgo.RecordHeader{{Key: "number", Value: fmt.Append(nil, i)}, {Key: "null"}},
		})
	}
	return records
}

// produce writes the records with a new producer, in as few batches as possible.
func (s side) produce(t *testing.T, records []*kgo.Record, options ...kgo.Opt) {
	t.Helper()
	client := s.client(t, append(options, kgo.ManualFlushing(), kgo.MaxBufferedRecords(len(records)))...)
	defer client.Close()
	var result kgo.FirstErrPromise
	for _, r := range records {
		client.Produce(t.Context(), r, result.Promise())
	}
	must(t, client.Flush(within(t)))
	must(t, result.Err())
}

// partition is a topic's partition.
type partition struct {
	topic string
	id    int32
}

func offsetsOf(listed kadm.ListedOffsets, err error) (map[partition]int64, error) {
	offsets := map[partition]int64{}
	listed.Each(func(o kadm.ListedOffset) { offsets[partition{o.Topic, o.Partition}] = o.Offset })
	if err = cmp.Or(err, listed.Error()); err == nil && len(offsets) == 0 {
		err = kerr.UnknownTopicOrPartition
	}
	return offsets, err
}

// awaitCopy waits until the topics start and end at the same offsets on both sides.
func (s side) awaitCopy(t *testing.T, source side, topics ...string) {
	t.Helper()
	eventually(t, fmt.Sprint("both sides have the same offsets in ", topics), func() error {
		for _, list := range []func(*kadm.Client, context.Context, ...string) (kadm.ListedOffsets, error){
			(*kadm.Client).ListEndOffsets, (*kadm.Client).ListStartOffsets,
		} {
			want, sourceErr := offsetsOf(list(source.admin, within(t), topics...))
			got, err := offsetsOf(list(s.admin, within(t), topics...))
			if err = errors.Join(sourceErr, err); err != nil {
				return err
			} else if !maps.Equal(got, want) {
				return fmt.Errorf("the source has %v, and the copy %v", want, got)
			}
		}
		return nil
	})
}

// record is a value at its place in a topic.
type record struct {
	partition int32
	offset    int64
	value     string
}

// read returns the committed records of a topic, by partition and offset.
func (s side) read(t *testing.T, topic string) (records []record) {
	t.Helper()
	var starts, ends map[partition]int64
	eventually(t, "list the offsets of "+topic, func() error {
		var startErr, endErr error
		starts, startErr = offsetsOf(s.admin.ListStartOffsets(within(t), topic))
		ends, endErr = offsetsOf(s.admin.ListCommittedOffsets(within(t), topic))
		return errors.Join(startErr, endErr)
	})
	maps.DeleteFunc(ends, func(p partition, end int64) bool { return starts[p] >= end })
	client := s.client(t, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(),
		kgo.FetchMaxWait(200*time.Millisecond))
	defer client.Close()
	for ctx := within(t); len(ends) > 0; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("read %s up to %v: %v", topic, ends, err)
		}
		for r := range fetches.RecordsAll() {
			p := partition{topic, r.Partition}
			if r.Offset < ends[p] && !r.Attrs.IsControl() {
				records = append(records, record{r.Partition, r.Offset, string(r.Value)})
			}
			if r.Offset+1 >= ends[p] {
				delete(ends, p)
			}
		}
	}
	slices.SortStableFunc(records, func(a, b record) int { return cmp.Compare(a.partition, b.partition) })
	return records
}

// awaitOffset waits until a group has this offset in partition 0.
func (s side) awaitOffset(t *testing.T, group, topic string, want int64) {
	t.Helper()
	eventually(t, fmt.Sprintf("group %s is at %d in %s", group, want, topic), func() error {
		offsets, err := s.admin.FetchOffsets(within(t), group)
		if got, _ := offsets.Lookup(topic, 0); err == nil && got.At != want {
			return fmt.Errorf("it has %+v", got)
		}
		return err
	})
}

// awaitFullISRs waits until every replica is in sync.
func (s side) awaitFullISRs(t *testing.T) {
	t.Helper()
	eventually(t, "all ISRs are full", func() error {
		topics, err := s.admin.ListTopicsWithInternal(within(t))
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < len(p.Replicas) {
				err = fmt.Errorf("%s-%d has ISR %v", p.Topic, p.Partition, p.ISR)
			}
		})
		return err
	})
}

// same fails the test at the first difference of two lists.
func same[T comparable](t *testing.T, what string, got, want []T) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Fatalf("%s: item %d is %v, want %v", what, i, got[i], want[i])
		}
	}
	if len(got) != len(want) {
		t.Fatalf("%s: %d items, want %d", what, len(got), len(want))
	}
}
