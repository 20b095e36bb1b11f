package programs

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

var slow = flag.Bool("slow", false, "also run Kafka Streams, Flink and franz-go's tests; needs a JDK and mvn")

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// patience is the timeout for steps that take seconds on an idle machine.
const patience = 3 * time.Minute

// cluster has one quorum node and three brokers.
type cluster struct {
	*harness.Cluster
	t      *testing.T
	client *kgo.Client
}

func start(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, Cluster: harness.Start(t, harness.Options{Controllers: 1, Set: []string{
		"offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "group.initial.rebalance.delay.ms=0",
		// A killed member leaves its group after 6 s instead of 45 s.
		"group.consumer.session.timeout.ms=6000", "group.consumer.min.session.timeout.ms=6000",
		"group.consumer.heartbeat.interval.ms=1000", "group.consumer.min.heartbeat.interval.ms=1000",
	}})}
	c.client = c.newClient(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	return c
}

func (c *cluster) servers() string { return strings.Join(c.BootstrapServers(), ",") }

func (c *cluster) newClient(opts ...kgo.Opt) *kgo.Client {
	c.t.Helper()
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(c.BootstrapServers()...),
		kgo.MetadataMinAge(100*time.Millisecond))...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// createTopics creates topics with three partitions of three replicas.
func (c *cluster) createTopics(names ...string) {
	c.t.Helper()
	for _, name := range names {
		if _, err := c.Skiff("topic", "create", name, "--partitions", "3"); err != nil {
			c.t.Fatal(err)
		}
	}
}

// numbers returns the texts of from, from+1 and so on, up to but without to.
func numbers(from, to int) (texts []string) {
	for n := from; n < to; n++ {
		texts = append(texts, strconv.Itoa(n))
	}
	return texts
}

func (c *cluster) produce(topic string, values []string) {
	c.t.Helper()
	var records []*kgo.Record
	for _, value := range values {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(value)})
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	if err := c.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
}

// read returns the values of a topic, up to the present last stable offset or high watermark.
func (c *cluster) read(topic string, committed bool) (values []string, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 20*time.Second)
	defer cancel()
	list, level := kadm.NewClient(c.client).ListEndOffsets, kgo.ReadUncommitted()
	if committed {
		list, level = kadm.NewClient(c.client).ListCommittedOffsets, kgo.ReadCommitted()
	}
	listed, err := list(ctx, topic)
	if err == nil {
		err = listed.Error()
	}
	if err != nil {
		return nil, err
	}
	ends := map[int32]int64{}
	listed.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			ends[o.Partition] = o.Offset
		}
	})
	reader := c.newClient(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level),
		kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
	defer reader.Close()
	for len(ends) > 0 {
		fetches := reader.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		for _, r := range fetches.Records() {
			if r.Offset < ends[r.Partition] && !r.Attrs.IsControl() {
				values = append(values, string(r.Value))
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}
	}
	return values, nil
}

// awaitRecords waits until a topic has at least n committed records, or any n records, and returns them.
func (c *cluster) awaitRecords(topic string, committed bool, n int) (values []string) {
	c.t.Helper()
	harness.Eventually(c.t, patience, fmt.Sprintf("%s has %d records", topic, n), func() (err error) {
		if values, err = c.read(topic, committed); err == nil && len(values) < n {
			err = fmt.Errorf("it has %d", len(values))
		}
		return err
	})
	return values
}

// awaitExactlyOnce waits for the committed values of a topic, and compares them with want in any order.
func (c *cluster) awaitExactlyOnce(topic string, want []string) {
	c.t.Helper()
	if err := exactlyOnce(c.awaitRecords(topic, true, len(want)), want); err != nil {
		c.t.Fatalf("%s: %v", topic, err)
	}
}

// exactlyOnce returns an error unless got has the values of want in any order.
func exactlyOnce(got, want []string) error {
	surplus := map[string]int{}
	for _, value := range got {
		surplus[value]++
	}
	for _, value := range want {
		surplus[value]--
	}
	for value, n := range surplus {
		if n != 0 {
			return fmt.Errorf("the count of %q is wrong by %+d; there are %d values, expected %d", value, n, len(got), len(want))
		}
	}
	return nil
}

func TestExactlyOnceFindsALostAndARepeatedValue(t *testing.T) {
	want := numbers(0, 3)
	for _, got := range [][]string{{"0", "1"}, {"0", "1", "1"}, {"0", "1", "2", "2"}} {
		if exactlyOnce(got, want) == nil {
			t.Errorf("%v passes for %v", got, want)
		}
	}
	if err := exactlyOnce([]string{"2", "0", "1"}, want); err != nil {
		t.Error(err)
	}
}

// bounce kills the broker with this index modulo 3, starts it again, and waits until all ISRs are full.
func (c *cluster) bounce(index int) {
	c.t.Helper()
	name := fmt.Sprintf("b%d", index%3+1)
	c.Kill(name)
	c.Restart(name)
	harness.Eventually(c.t, patience, "all ISRs are full", func() error {
		topics, err := kadm.NewClient(c.client).ListTopicsWithInternal(c.t.Context())
		topics.EachPartition(func(p kadm.PartitionDetail) {
			if len(p.ISR) < len(p.Replicas) {
				err = fmt.Errorf("%s-%d has ISR %v", p.Topic, p.Partition, p.ISR)
			}
		})
		return err
	})
}

// run starts a program. Its output is shown if the test fails.
func run(t *testing.T, cmd *exec.Cmd) *harness.Process {
	t.Helper()
	p := harness.StartProcess(t, cmd, "")
	t.Cleanup(func() {
		if output := p.Output(); t.Failed() {
			t.Logf("the end of the output of %s:\n%s", cmd, output[max(0, len(output)-8000):])
		}
	})
	return p
}

// installed returns the directory of the "java", "node" or "python" clients, or skips the test.
func installed(t *testing.T, language string) string {
	t.Helper()
	dir := harness.InstalledClients(language)
	if dir == "" {
		t.Skipf("the %s clients are not installed; run `make long SUITE=programs`", language)
	}
	return dir
}

func needSlow(t *testing.T) {
	t.Helper()
	if !*slow {
		t.Skip("takes minutes; run `make long SUITE=programs`")
	}
}

// jars downloads the dependencies in testdata/NAME/pom.xml, and returns their directory.
func jars(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	cmd := exec.CommandContext(t.Context(), "mvn", "-q", "-B", "-f", filepath.Join("testdata", name, "pom.xml"),
		"dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+dir)
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
	return dir
}

// java starts a class with the jars of a directory.
func java(t *testing.T, jars string, args ...string) *harness.Process {
	t.Helper()
	return run(t,
		exec.Command("java", append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", jars + "/*"}, args...)...))
}

// awaitCommittedOffsets waits until the committed offsets of a group add up to want.
func (c *cluster) awaitCommittedOffsets(group string, want int64) {
	c.t.Helper()
	harness.Eventually(c.t, patience, "the offsets of "+group+" are committed", func() error {
		offsets, err := kadm.NewClient(c.client).FetchOffsets(kadm.RequireStable(c.t.Context()), group)
		sum := int64(0)
		offsets.Each(func(o kadm.OffsetResponse) { sum += o.At })
		if err == nil && sum != want {
			return fmt.Errorf("they add up to %d, expected %d", sum, want)
		}
		return err
	})
}
