package programs

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness"
)

var libraries = []string{"java", "librdkafka", "franz-go", "sarama", "kafkajs", "aiokafka"}

// fatalOnKafka matches the fatal errors that a library also gets during a rolling restart of Apache Kafka.
var fatalOnKafka = map[string]*regexp.Regexp{
	// It does not retry an EndTxn that arrives during the move: NOT_COORDINATOR or COORDINATOR_LOAD_IN_PROGRESS.
	"kafkajs": regexp.MustCompile("not the correct coordinator|coordinator is loading"),
}

func TestSixLibrariesCopyExactlyOnceDuringMaintenance(t *testing.T) {
	needSlow(t)
	c := start(t)
	c.createTopics(append([]string{"in"}, libraries...)...)
	c.awaitCoordinators()
	var steps []func()
	for _, name := range []string{"b1", "b2", "b3"} {
		steps = append(steps, func() { c.StopNode(name) }, func() { c.Restart(name); c.electPreferred() })
	}
	copyDuring(c, append(steps, c.drain, c.resume))
}

// copyDuring runs the copiers during the steps. Each must catch up between two steps.
func copyDuring(c *cluster, steps []func()) {
	t := c.t
	outputs := startCopiers(t, c.BootstrapServers())
	defer func() {
		for name, output := range outputs {
			for line := range strings.Lines(output()) {
				fatal := strings.HasPrefix(line, "fatal:")
				if known := fatalOnKafka[name]; fatal && (known == nil || !known.MatchString(line)) {
					t.Errorf("%s: %s", name, line)
				} else if fatal || strings.HasPrefix(line, "aborting:") {
					t.Logf("%s: %s", name, line)
				}
			}
		}
	}()
	fed, stop := c.feed("in")
	defer stop()
	c.awaitCopied(10)
	for i, step := range steps {
		step()
		c.awaitCopied(fed.Load() + 10)
		t.Logf("step %d is done after %d records", i+1, fed.Load())
	}
	stop()
	for _, name := range libraries {
		c.awaitCommittedOffsets(name, fed.Load())
		c.awaitExactlyOnce(name, numbers(0, int(fed.Load())))
	}
}

// awaitCopied waits until the group of each copier has committed at least n records.
func (c *cluster) awaitCopied(n int64) {
	c.t.Helper()
	client := c.newClient() // an older one would keep dialing a stopped coordinator
	defer client.Close()
	for _, name := range libraries {
		harness.Eventually(c.t, patience, fmt.Sprintf("%s has copied %d records", name, n), func() error {
			offsets, err := kadm.NewClient(client).FetchOffsets(c.t.Context(), name)
			sum := int64(0)
			offsets.Each(func(o kadm.OffsetResponse) { sum += o.At })
			if err == nil && sum < n {
				return fmt.Errorf("it has copied %d", sum)
			}
			return err
		})
	}
}

// feed writes five numbers a second to a topic until stop is called. A failed write shows as a missing copy.
func (c *cluster) feed(topic string) (fed *atomic.Int64, stop func()) {
	fed = new(atomic.Int64)
	stopped := make(chan struct{})
	go func() {
		for every := time.Tick(200 * time.Millisecond); ; fed.Add(1) {
			select {
			case stopped <- struct{}{}:
				return
			case <-every:
				c.client.Produce(c.t.Context(), &kgo.Record{Topic: topic, Value: strconv.AppendInt(nil, fed.Load(), 10)}, nil)
			}
		}
	}()
	return fed, sync.OnceFunc(func() { <-stopped })
}

// kafkajs keeps one connection to each broker, and never retries EndTxn. The coordinators move away and back.
func TestKafkaJSKeepsItsProducersWhenCoordinatorsMove(t *testing.T) {
	cmd := node(t, "testdata/moves.js")
	t.Parallel()
	c := start(t)
	c.createTopics("out")
	c.awaitCoordinators()
	cmd.Args = append(cmd.Args, c.servers())
	input, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p := run(t, cmd)
	p.AwaitLine(t, "round 0 committed")
	for i, move := range []func(){c.drain, c.resume} {
		move()
		c.awaitCoordinators()
		if _, err := fmt.Fprintln(input); err != nil {
			t.Fatal(err)
		}
		p.AwaitLine(t, fmt.Sprintf("round %d committed", i+1))
	}
	input.Close()
	const rounds, producers, partitions = 3, 12, 3
	c.awaitExactlyOnce("out", numbers(0, rounds*producers*partitions))
}

// node returns the command for a script that uses kafkajs, or skips the test.
func node(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	modules := filepath.Join(installed(t, "node"), "node_modules")
	if _, err := os.Stat(modules); err != nil {
		t.Skipf("kafkajs is not installed (%v); install npm and run `make long SUITE=programs`", err)
	}
	cmd := exec.Command("node", args...)
	cmd.Env = append(os.Environ(), "NODE_PATH="+modules)
	return cmd
}

// awaitCoordinators creates the topics of both coordinators, and waits until all brokers have loaded their partitions.
func (c *cluster) awaitCoordinators() {
	c.t.Helper()
	admin, ctx := kadm.NewClient(c.client), c.t.Context()
	harness.Eventually(c.t, patience, "the coordinators are loaded", func() error {
		if err := errors.Join(admin.FindGroupCoordinators(ctx, "any").Error(),
			admin.FindTxnCoordinators(ctx, "any").Error()); err != nil {
			return err
		}
		c.AwaitAgreement(patience)
		_, groupsErr := admin.ListGroups(ctx)
		_, err := admin.ListTransactions(ctx, nil, nil)
		return errors.Join(groupsErr, err)
	})
}

// drain moves all leaders away from broker 1.
func (c *cluster) drain() {
	c.t.Helper()
	if _, err := c.Skiff("broker", "drain", "1"); err != nil {
		c.t.Fatal(err)
	}
	harness.Eventually(c.t, patience, "broker 1 leads nothing", func() error {
		return c.checkPartitions(func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader != 1 })
	})
}

// resume gives broker 1 its leaders back.
func (c *cluster) resume() {
	c.t.Helper()
	if _, err := c.Skiff("broker", "resume", "1"); err != nil {
		c.t.Fatal(err)
	}
	c.electPreferred()
}

func (c *cluster) electPreferred() {
	c.t.Helper()
	harness.Eventually(c.t, patience, "the preferred replicas lead, and all ISRs are full", func() error {
		if _, err := kmsg.NewPtrElectLeadersRequest().RequestWith(c.t.Context(), c.client); err != nil {
			return err
		}
		return c.checkPartitions(func(p kmsg.MetadataResponseTopicPartition) bool {
			return p.Leader == p.Replicas[0] && len(p.ISR) == len(p.Replicas)
		})
	})
}

// checkPartitions returns an error unless all partitions are ok.
func (c *cluster) checkPartitions(ok func(kmsg.MetadataResponseTopicPartition) bool) error {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(c.t.Context(), c.client)
	if err != nil {
		return err
	}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if !ok(p) {
				return fmt.Errorf("%s-%d has leader %d, replicas %v and ISR %v",
					*topic.Topic, p.Partition, p.Leader, p.Replicas, p.ISR)
			}
		}
	}
	return nil
}
