package programs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// rackReaders read n records of the topic t from its start, in rack b.
var rackReaders = map[string]func(t *testing.T, c *cluster, isolation string, n int) []string{
	"franz-go": func(t *testing.T, c *cluster, isolation string, n int) (values []string) {
		level := map[string]kgo.IsolationLevel{"read_committed": kgo.ReadCommitted(), "read_uncommitted": kgo.ReadUncommitted()}[isolation]
		client := c.newClient(kgo.ConsumeTopics("t"), kgo.Rack("b"),
			kgo.FetchIsolationLevel(level), kgo.FetchMaxWait(100*time.Millisecond))
		defer client.Close()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		for len(values) < n && ctx.Err() == nil {
			client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		}
		return values
	},
	"librdkafka": func(t *testing.T, c *cluster, isolation string, n int) []string {
		if _, err := exec.LookPath("kcat"); err != nil && os.Getenv("SKIFF_CI") == "" {
			t.Skip("kcat is not installed")
		}
		return printed(t, run(t, exec.Command("kcat", "-C", "-q", "-b", c.servers(), "-t", "t", "-c", fmt.Sprint(n),
			"-X", "client.rack=b", "-X", "isolation.level="+isolation, "-X", "fetch.wait.max.ms=100")))
	},
	"java": func(t *testing.T, c *cluster, isolation string, n int) []string {
		return printed(t, java(t, installed(t, "java"), "org.apache.kafka.tools.consumer.ConsoleConsumer",
			"--bootstrap-server", c.servers(), "--topic", "t",
			"--from-beginning", "--max-messages", fmt.Sprint(n),
			"--isolation-level", isolation, "--consumer-property", "client.rack=b"))
	},
}

// printed waits for a program to exit, and returns the lines of its output that start with a digit.
func printed(t *testing.T, p *harness.Process) []string {
	t.Helper()
	if code := p.Wait(t); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	return slices.DeleteFunc(strings.Split(p.Output(), "\n"), func(l string) bool { return l == "" || l[0] < '0' || l[0] > '9' })
}

// Each broker leads one partition, so a client that ignores the redirect reads a third in its rack.
func TestClientsReadInTheirRack(t *testing.T) {
	c := &cluster{t: t,
		Cluster: harness.Start(t, harness.Options{Controllers: 1, Racks: []string{"a", "b", "c"}, Set: []string{
			harness.RackAwareSelector, "offsets.topic.num.partitions=1",
			"transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
		}})}
	c.client = c.newClient(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.TransactionalID("racks"))
	c.createTopics("t")
	want := map[string][]string{}
	for i, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		if err := c.client.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		values := numbers(i*1000, (i+1)*1000)
		c.produce("t", values)
		if err := c.client.EndTransaction(t.Context(), end); err != nil {
			t.Fatal(err)
		}
		if want["read_uncommitted"] = append(want["read_uncommitted"], values...); end == kgo.TryCommit {
			want["read_committed"] = append(want["read_committed"], values...)
		}
	}
	for name, read := range rackReaders {
		for isolation, values := range want {
			t.Run(name+"/"+isolation, func(t *testing.T) {
				sameBefore, allBefore := c.ConsumerBytes()
				if err := exactlyOnce(read(t, c, isolation, len(values)), values); err != nil {
					t.Fatal(err)
				}
				same, all := c.ConsumerBytes()
				same, all = same-sameBefore, all-allBefore
				if t.Logf("%.0f of %.0f bytes were read in the rack", same, all); all == 0 || same < 0.95*all {
					t.Error("want at least 95 %")
				}
			})
		}
	}
}
