package console

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// markup would open a dialog, or load an image from another host, if a page showed it unescaped. It also has the
// characters that mean something in a URL.
const markup = `"'><script>alert(1)</script><img src=//other.example/x>/../?a=b#c%`

const largeRecordBytes = 10_000_000

// scene is a cluster with a small shop on it. It has four brokers, and its console runs.
type scene struct {
	*harness.Cluster
	t *testing.T
}

func startShop(t *testing.T) scene {
	t.Helper()
	needChromium(t)
	dir := harness.NewDir(t)
	t.Setenv("SKIFF_DATA", dir) // otherwise the commands on the pages end with --data
	s := scene{harness.Start(t, harness.Options{Dir: dir, Brokers: 4, Racks: []string{"a", "b", "c", "d"}, Console: true}), t}
	s.createTopic("orders", "--partitions", "12")
	s.createTopic("payments", "--partitions", "8")
	s.createTopic("clicks", "--partitions", "48")
	s.createTopic("inventory", "--partitions", "16")
	var records []*kgo.Record
	for i := range 1000 {
		records = append(records, &kgo.Record{
			Topic: "orders", Key: fmt.Appendf(nil, "order-%d",
				i), Headers: []kgo.RecordHeader{{Key: "source", Value: []byte("web")}},
			Value: fmt.Appendf(nil, `{"id":%d,"customer":"c-%d","total":%d.50}`, i, i*7%90, i*13%200),
		})
	}
	s.produce(s.client(), records...)
	return s
}

// skiff runs a command that is safe to repeat, until it succeeds.
func (s scene) skiff(args ...string) (output string) {
	s.t.Helper()
	harness.Eventually(s.t, patience, fmt.Sprint("skiff ", args), func() (err error) {
		output, err = s.Skiff(args...)
		return err
	})
	return output
}

// createTopic retries, because an attempt can time out on a busy machine.
// That attempt may still have created the topic.
func (s scene) createTopic(name string, flags ...string) {
	s.t.Helper()
	harness.Eventually(s.t, patience, "topic "+name+" exists", func() error {
		_, err := s.Skiff(append([]string{"topic", "create", name}, flags...)...)
		if err != nil && strings.Contains(err.Error(), "already exists") {
			return nil
		}
		return err
	})
}

// moveTo starts to move the only partition of a topic to a broker.
func (s scene) moveTo(topic string, broker int, flags ...string) {
	s.t.Helper()
	plan := fmt.Sprintf(`[{"topic": %q, "partition": 0, "to": [%d]}]`, topic, broker)
	harness.Eventually(s.t, patience, "the move starts", func() error {
		_, err := s.SkiffWithInput(plan, append([]string{"reassign", "apply", "-"}, flags...)...)
		return err
	})
}

func (s scene) client(options ...kgo.Opt) *kgo.Client {
	s.t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(s.BootstrapServers()...),
		kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(client.Close)
	return client
}

func (s scene) produce(client *kgo.Client, records ...*kgo.Record) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		s.t.Fatal(err)
	}
}

// join starts a member that commits offset 10 in each partition of orders, and stays. So the group's lag is 880.
func (s scene) join(group string, options ...kgo.Opt) {
	s.t.Helper()
	member := s.client(append(options, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	ninth := map[int32]*kgo.Record{}
	for len(ninth) < 12 {
		fetches := member.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			s.t.Fatalf("group %s: %v", group, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset == 9 {
				ninth[r.Partition] = r
			}
		})
	}
	harness.Eventually(s.t, patience, "the offsets are committed", func() error {
		var records []*kgo.Record
		for _, r := range ninth {
			records = append(records, r)
		}
		return member.CommitRecords(ctx, records...)
	})
}

// plantOddities adds a record of 10 MB, an open transaction, and markup wherever a client can choose a name.
func (s scene) plantOddities() {
	s.t.Helper()
	s.createTopic("odd", "--partitions", "1", "--config", "max.message.bytes=11000000")
	s.produce(s.client(kgo.ProducerBatchMaxBytes(11_000_000), kgo.ProducerBatchCompression(kgo.NoCompression())),
		&kgo.Record{Topic: "odd", Key: []byte("large"), Value: bytes.Repeat([]byte("x"), largeRecordBytes)},
		&kgo.Record{Topic: "odd", Key: []byte("binary"), Value: []byte{0xff, 0, 1, 0x1b}},
		&kgo.Record{
			Topic: "odd", Key: []byte(markup), Value: []byte(markup),
			Headers: []kgo.RecordHeader{{Key: markup, Value: []byte(markup)}},
		})
	s.join(markup, kgo.ClientID(markup))
	s.skiff("quota", "set", "client-id", markup, "producer_byte_rate=100000000")
	open := s.client(kgo.TransactionalID(markup), kgo.TransactionTimeout(15*time.Minute))
	if err := open.BeginTransaction(); err != nil {
		s.t.Fatal(err)
	}
	s.produce(open, &kgo.Record{Topic: "payments", Value: []byte("pending")})
}
