package monitoring

import (
	"context"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// workload creates the clients of a cluster.
type workload struct {
	t *testing.T
	c *harness.Cluster
}

func (w workload) client(opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.SeedBrokers(w.c.BootstrapServers()...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(100*time.Millisecond))
	client, err := kgo.NewClient(append(opts, w.c.KafkaOptions()...)...)
	must(w.t, err)
	w.t.Cleanup(client.Close)
	return client
}

// write appends n records to each partition of orders.
func (w workload) write(ctx context.Context, client *kgo.Client, n int) {
	var records []*kgo.Record
	for i := range 3 * n {
		records = append(records, &kgo.Record{Topic: "orders", Partition: int32(i % 3)})
	}
	must(w.t, client.ProduceSync(ctx, records...).FirstErr())
}

// consume joins a group, and commits after it has read n records. The member stays in the group.
func (w workload) consume(ctx context.Context, group string, n int, opts ...kgo.Opt) {
	client := w.client(append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), kgo.DisableAutoCommit())...)
	for ; n > 0; must(w.t, ctx.Err()) {
		n -= client.PollRecords(ctx, n).NumRecords()
	}
	harness.Eventually(w.t, patience, "the commit of "+group, func() error { return client.CommitUncommittedOffsets(ctx) })
}

// wantLag is the result of startWorkload: the committed offset, the end offset and the lag, by group and partition.
var wantLag = map[string]string{
	"classic orders 0": "5 20 15", "classic orders 1": "5 20 15", "classic orders 2": "5 20 15",
	"modern orders 0": "9 20 11", "modern orders 1": "9 20 11", "modern orders 2": "9 20 11",
	"empty orders 0": "1 20 19", "empty orders 1": "25 20 -5",
}

// startWorkload gives each partition of orders 5 plain records, a committed transaction of 4, an aborted one of 6 and
// an open one of 3. The topic live has steady traffic until the test ends.
func startWorkload(t *testing.T, c *harness.Cluster) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	w := workload{t, c}
	plain := w.client(kgo.ConsumeTopics("live"))
	admin := kadm.NewClient(plain)
	created, err := admin.CreateTopics(ctx, 3, 3, nil, "orders", "live")
	must(t, err)
	must(t, created.Error())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(200 * time.Millisecond); t.Context().Err() == nil; <-tick {
			plain.Produce(t.Context(), &kgo.Record{Topic: "live"}, nil)
			plain.PollFetches(nil)                            //nolint:staticcheck // without a context it does not wait
			_, _ = admin.DeleteTopic(t.Context(), "no-topic") // for the panel of errors
		}
	})

	w.write(ctx, plain, 5)
	w.consume(ctx, "classic", 3*5)
	transactional := w.client(kgo.TransactionalID("writer"), kgo.TransactionTimeout(10*time.Minute))
	transact := func(n int) { must(t, transactional.BeginTransaction()); w.write(ctx, transactional, n) }
	transact(4)
	w.consume(ctx, "modern", 3*9, kgo.ServerSideBalancer())
	must(t, transactional.EndTransaction(ctx, kgo.TryCommit))
	transact(6)
	must(t, transactional.EndTransaction(ctx, kgo.TryAbort))
	transact(3)

	var committed, before kadm.Offsets
	committed.AddOffset("orders", 0, 1, -1)  // below the log start offset
	committed.AddOffset("orders", 1, 25, -1) // beyond the end
	harness.Eventually(t, patience, "a commit", func() error { return admin.CommitAllOffsets(ctx, "empty", committed) })
	before.AddOffset("orders", 0, 3, -1)
	deleted, err := admin.DeleteRecords(ctx, before)
	must(t, err)
	must(t, deleted.Error())
}

// lag returns the metrics in the form of wantLag.
func (s server) lag() (map[string]string, error) {
	table := map[string]string{}
	for _, query := range []string{
		"kafka_consumergroup_current_offset",
		"0 * kafka_consumergroup_current_offset + on (topic, partition) group_left kafka_topic_partition_current_offset",
		"kafka_consumergroup_lag",
	} {
		result, err := s.query(query)
		if err != nil {
			return nil, err
		}
		for _, r := range result {
			key := r.Metric["consumergroup"] + " " + r.Metric["topic"] + " " + r.Metric["partition"]
			table[key] = strings.TrimSpace(fmt.Sprint(table[key], " ", r.Value[1]))
		}
	}
	return table, nil
}

// lagOfKafkasTool returns the output of kafka-consumer-groups.sh in the form of wantLag.
func lagOfKafkasTool(t *testing.T, c *harness.Cluster, jars string) map[string]string {
	out, err := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1",
		"-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", filepath.Join(jars, "*"),
		"org.apache.kafka.tools.consumer.group.ConsumerGroupCommand", "--bootstrap-server", c.BootstrapServers()[0],
		"--command-config", c.Secrets().PasswordConfig(), "--timeout", "60000", "--describe", "--all-groups").CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
	table := map[string]string{}
	for line := range strings.Lines(string(out)) {
		if f := strings.Fields(line); len(f) >= 6 && f[1] == "orders" {
			table[strings.Join(f[:3], " ")] = strings.Join(f[3:6], " ")
		}
	}
	return table
}

func compareLag(t *testing.T, c *harness.Cluster, s server) {
	if jars := harness.InstalledClients("java"); jars == "" {
		t.Log("Kafka's tool does not run; `make long SUITE=clients` installs it")
	} else if got := lagOfKafkasTool(t, c, jars); !maps.Equal(got, wantLag) {
		t.Errorf("Kafka's tool prints %v, want %v", got, wantLag)
	}
	harness.Eventually(t, patience, "the lag", func() error {
		got, err := s.lag()
		if err == nil && !maps.Equal(got, wantLag) {
			err = fmt.Errorf("the metrics are %v, want %v", got, wantLag)
		}
		return err
	})
	for _, query := range []string{
		`count(kafka_consumergroup_members{consumergroup=~"classic|modern"} == 1) == 2`,
		`count(0 < skiff_consumergroup_lag_seconds < 600) == 3`,
	} {
		harness.Eventually(t, patience, "members and age", func() error { return s.wantData(query) })
	}
}
