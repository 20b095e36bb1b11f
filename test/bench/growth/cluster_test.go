package growth

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/test/harness"
)

const (
	// replicas is also the number of brokers, so each broker has every partition.
	replicas = 3
	// topicPartitions is the size of the topics that fill the cluster, and topicsAtOnce how many one request creates.
	topicPartitions = 100
	topicsAtOnce    = 10
	// fillBytes is the size of the records that fill the cluster. A log of at most 4 KiB would be too cheap to close and
	// open, because it has no index and no snapshot.
	fillBytes = 5000
	// patience is the timeout of every step.
	patience = 5 * time.Minute
)

// cluster is three quorum nodes and three brokers, with the partitions of one column of the report.
type cluster struct {
	*harness.Cluster
	t       *testing.T
	results *column
	admin   *kadm.Client
	// brokers has the names and addresses. The process ids in it become outdated.
	brokers []localcluster.Node
	topics  []string
	// filled is the number of bytes that fill has written to each broker.
	filled int
	// peaks has the most resident bytes of a node of each role.
	peaks map[string]int64
}

// startCluster starts the processes, creates the partitions and writes their records.
func startCluster(t *testing.T, results *column) *cluster {
	// Leaders move back only when a measurement asks for that.
	options := harness.Options{Set: []string{"auto.leader.rebalance.enable=false"}}
	c := &cluster{Cluster: harness.Start(t, options), t: t, results: results, peaks: map[string]int64{}}
	t.Cleanup(c.CrashAll) // a clean stop would only take time
	for _, n := range c.Nodes() {
		if n.Role == localcluster.Broker {
			c.brokers = append(c.brokers, n)
			t.Logf("%s: pid %d, admin port %s", n.Name, n.PID, n.Admin)
		}
	}
	// No measurement stops the last broker.
	client, err := kgo.NewClient(kgo.SeedBrokers(c.brokers[replicas-1].Addresses[0]),
		kgo.RetryTimeout(patience), kgo.RequestTimeoutOverhead(patience),
		kgo.MetadataMinAge(100*time.Millisecond)) // restoreLeaders must see the newest topics
	c.check(err)
	t.Cleanup(client.Close)
	c.admin = kadm.NewClient(client)
	c.admin.SetTimeoutMillis(int32(patience.Milliseconds()))
	c.fill()
	return c
}

func (c *cluster) fill() {
	before := c.cpu()
	for left := c.results.partitions; left > 0; {
		var names []string
		for ; left > 0 && len(names) < topicsAtOnce; left -= topicPartitions {
			names = append(names, fmt.Sprintf("topic-%d", len(c.topics)+len(names)))
		}
		c.check(c.create(topicPartitions, names...))
		c.topics = append(c.topics, names...)
	}
	c.AwaitAgreement(patience)
	c.awaitCalm()
	c.record(createCPU, milliseconds(c.cpu()-before)/float64(len(c.topics)*topicPartitions))
	p := c.newProducer(c.brokers)
	defer p.close()
	for i := range c.results.records {
		batch := mustBatch(1, fillBytes, &recordbatch.Producer{BaseSequence: int32(i)})
		for _, topic := range c.topics {
			c.check(p.produce(partitionsOf(topic, topicPartitions), batch))
			c.filled += topicPartitions * len(batch)
		}
	}
	c.awaitCalm()
}

func (c *cluster) create(partitions int32, names ...string) error {
	created, err := c.admin.CreateTopics(c.t.Context(), partitions, replicas, nil, names...)
	return errors.Join(err, created.Error())
}

func (c *cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) record(f figure, value float64) {
	c.t.Helper()
	c.t.Logf("%s: %s", f, format(value))
	c.results.values[f] = value
}

// cpu returns the CPU time that all six processes have used.
func (c *cluster) cpu() (sum time.Duration) {
	for _, n := range c.Nodes() {
		used, err := cpuTime(n.PID)
		c.check(err)
		sum += used
	}
	return sum
}

// signal returns when it has sent s. It does not wait, unlike the verbs of the harness. Those also give up on a clean
// stop after 30 s.
func (c *cluster) signal(name string, s syscall.Signal) time.Time {
	c.notePeaks()
	pid := c.Node(name).PID
	if pid <= 0 {
		c.t.Fatalf("%s is not running", name)
	}
	c.check(syscall.Kill(pid, s))
	return time.Now()
}

func (c *cluster) awaitExit(name string) {
	harness.Eventually(c.t, patience, name+" has stopped", func() error {
		if c.Node(name).PID != 0 {
			return errors.New("it still runs")
		}
		return nil
	})
}

// start starts a broker, and returns the time until it is in all its ISRs, and the bytes that it has read until then.
// It watches the broker's log, because a status request would add to the cost.
func (c *cluster) start(name string) (took time.Duration, read int64) {
	log, err := os.Open(filepath.Join(c.Dir(), "logs", name+".log"))
	c.check(err)
	defer log.Close()
	_, err = log.Seek(0, io.SeekEnd)
	c.check(err)
	began := time.Now()
	c.StartNode(name)
	var text bytes.Buffer
	harness.Eventually(c.t, patience, name+" is in sync", func() error {
		if _, err := text.ReadFrom(log); err != nil || bytes.Contains(text.Bytes(), []byte("all replicas are in sync")) {
			return err
		}
		text.Next(bytes.LastIndexByte(text.Bytes(), '\n') + 1)
		return errors.New("its log does not say so")
	})
	took = time.Since(began)
	read, err = procNumber(c.Node(name).PID, "io", "rchar:")
	c.check(err)
	return took, read
}

// restoreLeaders gives a restarted broker its share of the leaders again.
func (c *cluster) restoreLeaders() {
	metadata, err := c.admin.Metadata(c.t.Context())
	c.check(err)
	// One election changes at most 10,000 partitions.
	for topics := range slices.Chunk(metadata.Topics.Sorted(), 5000/topicPartitions) {
		var set kadm.TopicsSet
		for _, t := range topics {
			set.Add(t.Topic, t.Partitions.Numbers()...)
		}
		_, err := c.admin.ElectLeaders(c.t.Context(), kadm.ElectPreferredReplica, set)
		c.check(err)
	}
	c.AwaitAgreement(patience)
	if s, err := c.Status(c.victim()); err != nil || s.Led < s.Partitions*3/10 {
		c.t.Fatalf("%s does not lead a third of the partitions: %+v, %v", c.victim(), s.BrokerStatus, err)
	}
	c.awaitCalm()
}

// awaitCalm waits until the cluster uses less than a third of a core, or for the time settle. Followers are still busy
// when the metadata has arrived, and that work must not count for the next measurement.
func (c *cluster) awaitCalm() {
	const step = 300 * time.Millisecond
	for range settle / step {
		before := c.cpu()
		if !sleep.For(c.t.Context(), step) || c.cpu()-before < step/3 {
			return
		}
	}
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }
