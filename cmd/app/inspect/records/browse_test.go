package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
)

// withTopic runs a test with the topic t on one broker.
func withTopic(t *testing.T, partitions int32, test func(*testing.T, *brokerdtest.Cluster, *Topic)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, func(cfg *brokerd.Config) { cfg.TransactionsTopic.Partitions, cfg.TransactionsTopic.Replicas = 1, 1 })
		c.CreateTopic("t", partitions, 1, map[string]*string{"max.message.bytes": new("20000000")})
		cluster := inspect.New(inspect.Config{
			Brokers: []string{"b1:9092"}, Dial: c.Quorum.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test",
		})
		defer cluster.Close()
		_, err := cluster.WithAdmin(t.Context(), func(ctx context.Context, admin *inspect.Admin) error {
			topic, err := Open(ctx, admin, "t")
			if err == nil {
				test(t, c, topic)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}

func produce(t *testing.T, cl *kgo.Client, records ...*kgo.Record) {
	t.Helper()
	if err := cl.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// allPages follows the cursor through its text.
func allPages(t *testing.T, topic *Topic, q Query) (found []Excerpt, pages int) {
	t.Helper()
	q.Cut, q.Time = Cut{Bytes: 100}, time.Minute
	for pages = 1; pages < 1000; pages++ {
		page, err := topic.Browse(t.Context(), q)
		if err != nil || len(page.Failed) > 0 || len(page.Records) > q.Limit {
			t.Fatalf("%+v: %v", page, err)
		}
		if found = append(found, page.Records...); page.Next == nil {
			return found, pages
		}
		if err := q.Cursor.UnmarshalText([]byte(page.Next.String())); err != nil {
			t.Fatal(err)
		}
	}
	t.Fatalf("the pages of %+v do not end", q)
	return nil, 0
}

// The partitions have batches of many sizes, timestamps out of order, and aborted transactions.
func TestPagesHaveEachRecordOnceAndInOrder(t *testing.T) {
	withTopic(t, 3, func(t *testing.T, c *brokerdtest.Cluster, topic *Topic) {
		random := rand.New(rand.NewPCG(1, 2))
		cl := c.Client(kgo.TransactionalID("a"), kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		var written []*kgo.Record
		for range 20 {
			var batch []*kgo.Record
			commit := random.IntN(3) > 0
			for range 1 + random.IntN(20) {
				at := time.Now().Add(-time.Duration(random.IntN(3)) * time.Second)
				batch = append(batch, &kgo.Record{
					Partition: random.Int32N(3), Key: fmt.Append(nil, random.IntN(9)), Value: fmt.Append(nil, commit), Timestamp: at,
				})
			}
			if err := cl.BeginTransaction(); err != nil {
				t.Fatal(err)
			}
			produce(t, cl, batch...)
			if err := cl.EndTransaction(t.Context(), kgo.TransactionEndTry(commit)); err != nil {
				t.Fatal(err)
			}
			written = append(written, batch...)
			time.Sleep(time.Second)
		}
		for i := range 32 {
			q := Query{Limit: []int{7, 50}[i&1], Bytes: []int64{1, 1 << 20}[i>>1&1], Isolation: Isolation(i >> 2 & 1)}
			q.From, q.Key = []*Position{nil, {}}[i>>3&1], [][]byte{nil, []byte("3")}[i>>4&1]
			var want, got [3][]int64
			for _, r := range written {
				if (q.Key == nil || bytes.Equal(r.Key, q.Key)) && (q.Isolation == ReadUncommitted || string(r.Value) == "true") {
					want[r.Partition] = append(want[r.Partition], r.Offset)
				}
			}
			found, _ := allPages(t, topic, q)
			if q.From == nil {
				slices.Reverse(found)
			}
			for _, e := range found {
				got[e.Partition] = append(got[e.Partition], e.Offset)
			}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%+v:\n got %v\nwant %v", q, got, want)
			}
		}
	})
}

func TestKeyIsSoughtInItsPartitionFirstAndThenInAll(t *testing.T) {
	withTopic(t, 4, func(t *testing.T, c *brokerdtest.Cluster, topic *Topic) {
		own := c.Client(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		java := &kgo.Record{Topic: "t", Key: []byte("java")}
		produce(t, c.Client(), java)
		produce(t, own, &kgo.Record{Key: []byte("other"), Partition: (topic.PartitionOf([]byte("other")) + 1) % 4})
		for i := range int32(40) {
			produce(t, own, &kgo.Record{Partition: i % 4, Value: make([]byte, 1000)})
		}
		q := Query{Key: java.Key, Limit: 5, Bytes: 1 << 20, Time: time.Minute}
		page, err := topic.Browse(t.Context(), q)
		if err != nil || len(page.Records) != 1 || *page.KeyPartition != java.Partition || page.Unread < 30 {
			t.Errorf("want the record from one partition, got %+v, %v", page, err)
		}
		if found, pages := allPages(t, topic, Query{Key: []byte("other"), Limit: 5, Bytes: 1 << 20}); len(found) != 1 ||
			pages != 1 {
			t.Errorf("found %d records on %d pages", len(found), pages)
		}
		if found, pages := allPages(t, topic, Query{Key: []byte("other"), Limit: 5, Bytes: 5000}); len(found) != 1 ||
			pages < 4 {
			t.Errorf("with a small budget: found %d records on %d pages", len(found), pages)
		}
		if found, _ := allPages(t, topic, Query{Limit: 5, Bytes: 1 << 20}); !slices.IsSortedFunc(found,
			func(a, b Excerpt) int { return int(b.TimestampMs - a.TimestampMs) }) {
			t.Error("the partitions are not merged by time")
		}
	})
}

func TestOversizedBatchesAreSkippedAndNamed(t *testing.T) {
	withTopic(t, 1, func(t *testing.T, c *brokerdtest.Cluster, topic *Topic) {
		large := make([]byte, BatchBytesMax+1)
		for _, codec := range []kgo.CompressionCodec{kgo.Lz4Compression(), kgo.NoCompression()} {
			cl := c.Client(kgo.DefaultProduceTopic("t"),
				kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(2*BatchBytesMax))
			produce(t, cl, &kgo.Record{Value: large})
			produce(t, cl, kgo.StringRecord("small"))
		}
		found, _ := allPages(t, topic, Query{From: &Position{}, Limit: 10, Bytes: 1 << 30})
		var got []string
		for _, e := range found {
			got = append(got, fmt.Sprint(e.Offset, " ", string(e.Value), e.Unreadable))
		}
		want := []string{
			"0 the record batch has more than 12 MiB when decompressed",
			"1 small", "2 the record batch has more than 12 MiB", "3 small",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
		if _, _, err := topic.Lookup(t.Context(), 0, 2, Cut{}); !errors.Is(err, errBatchTooLarge) {
			t.Errorf("got %v", err)
		}
	})
}
