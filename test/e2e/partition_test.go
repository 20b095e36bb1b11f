package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// others returns all nodes except the given ones.
func others(cluster *harness.Cluster, but ...string) []string {
	var names []string
	for _, n := range cluster.Nodes() {
		if !slices.Contains(but, n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// epochWatch polls every node. It checks that epochs and offsets never decrease, that equal offsets have equal digests
// (I1, I6), and that each leader epoch has one leader (I9, I14).
type epochWatch struct {
	running sync.WaitGroup
	// mu guards watch.
	mu    sync.Mutex
	watch *records.Watch
}

func watchEpochs(ctx context.Context, t *testing.T, cluster *harness.Cluster, topic string) *epochWatch {
	w := &epochWatch{watch: records.NewWatch()}
	for _, n := range cluster.Nodes() {
		var view *measure.View
		if n.Role == localcluster.Broker {
			view = viewOf(t, n.Addresses[0])
		}
		w.running.Go(func() {
			ticker := time.NewTicker(100 * time.Millisecond)
			defer ticker.Stop()
			for ctx.Err() == nil {
				w.look(ctx, cluster, n, view, topic)
				select {
				case <-ticker.C:
				case <-ctx.Done():
				}
			}
		})
	}
	return w
}

func (w *epochWatch) look(ctx context.Context, cluster *harness.Cluster, n localcluster.Node, view *measure.View, topic string) {
	status, err := cluster.Status(n.Name)
	if err != nil {
		return // the next poll retries
	}
	w.mu.Lock()
	w.watch.See(records.Sighting{
		Node: n.Name, PID: status.PID, Lineage: status.Lineage.Number,
		LineageUUID: status.Lineage.UUID, Offset: status.MetadataOffset,
		ControllerEpoch: status.ControllerEpoch, Digest: status.Digest, BrokerEpoch: -1,
	})
	w.mu.Unlock()
	if view == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	told, err := view.Topic(ctx, topic)
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range told.Partitions {
		w.watch.SeeLeader(records.Leadership{
			Broker: n.Name, PID: status.PID, Topic: told.TopicID,
			Partition: p.Partition, LeaderEpoch: p.LeaderEpoch, Leader: p.Leader,
		})
	}
}

// check waits for the last poll and reports violations.
func (w *epochWatch) check(t *testing.T) {
	t.Helper()
	w.running.Wait()
	for _, v := range w.watch.Violations() {
		t.Error(v)
	}
	if w.watch.Sightings() == 0 {
		t.Error("nothing was seen")
	}
}

// awaitSuccessor waits until another node is the active controller, with a higher epoch, and the old one has stepped
// down.
func awaitSuccessor(t *testing.T, cluster *harness.Cluster, before string, epoch int64) (successor string) {
	t.Helper()
	harness.Eventually(t, patience, "another controller is active", func() error {
		successor = ""
		for _, n := range cluster.Nodes() {
			status, err := cluster.Status(n.Name)
			switch {
			case n.Role != localcluster.Quorum || err == nil && !status.Active:
			case err != nil:
				return err
			case n.Name == before:
				return fmt.Errorf("%s still says that it is active", before)
			case status.ControllerEpoch > epoch:
				successor = n.Name
			}
		}
		if successor == "" {
			return errors.New("none is active")
		}
		return nil
	})
	return successor
}

// awaitOtherLeaders waits until all other brokers report a different leader.
func awaitOtherLeaders(t *testing.T, cluster *harness.Cluster, topic, broker string) {
	t.Helper()
	id := cluster.Node(broker).ID
	for _, n := range cluster.Nodes() {
		if n.Role != localcluster.Broker || n.Name == broker {
			continue
		}
		view := viewOf(t, n.Addresses[0])
		harness.Eventually(t, patience, "other brokers lead, according to "+n.Name, func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			told, err := view.Topic(ctx, topic)
			if err != nil {
				return err
			}
			for _, p := range told.Partitions {
				if p.Leader == id || p.Leader < 0 {
					return fmt.Errorf("partition %d is led by %d", p.Partition, p.Leader)
				}
			}
			return nil
		})
	}
}

// awaitProgressEverywhere waits until every partition has acknowledged more records.
func awaitProgressEverywhere(t *testing.T, producer *records.Producer, partitions int32) {
	t.Helper()
	before := producer.Reached()
	harness.Eventually(t, patience, "every partition accepts records", func() error {
		now := producer.Reached()
		for p := range partitions {
			if now[p] <= before[p] {
				return fmt.Errorf("partition %d is stuck at %d acknowledged records", p, now[p])
			}
		}
		return nil
	})
}

// createThrough calls createNext with the first broker among the given nodes.
func createThrough(t *testing.T, cluster *harness.Cluster, names []string, prefix string) {
	t.Helper()
	i := slices.IndexFunc(names, func(name string) bool { return cluster.Node(name).Role == localcluster.Broker })
	view, asked := viewOf(t, cluster.Node(names[i]).Addresses[0]), 0
	harness.Eventually(t, patience, names[i]+" creates a topic", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		asked++
		return view.CreateTopic(ctx, fmt.Sprintf("%s-%d", prefix, asked), 1, 2)
	})
}

// The active controller and a partition leader are isolated from all nodes, but not from clients. Both must be
// replaced, and the isolated leader must not acknowledge records. After the network heals, all six processes must agree
// and have every acknowledged record.
func TestACutOffControllerAndLeaderAreReplacedAndComeBack(t *testing.T) {
	t.Parallel()
	harness.NeedNamespaces(t)
	const topic = "kept"
	cluster := harness.Start(t, harness.Options{Namespaces: true})
	createTopic(t, cluster, topic, 6, 3)
	awaitFullISR(t, cluster, topic)
	producer, err := records.NewProducer(records.ProducerOptions{
		Seeds: cluster.BootstrapServers(), Topic: topic, InFlight: 256, PerSecond: 3000, ValueBytes: 128,
		// Requests to the isolated leader can only time out, so keep the timeout short.
		Client: []kgo.Opt{kgo.ProduceRequestTimeout(2 * time.Second)},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	working, endWork := context.WithTimeout(t.Context(), 4*patience)
	defer endWork()
	sending, endSending := context.WithCancel(working)
	defer endSending()
	produced := make(chan error, 1)
	go func() { produced <- producer.Run(sending, working) }()
	watch := watchEpochs(sending, t, cluster, topic)
	awaitProgress(t, producer)

	controller, leader := cluster.ActiveController(), leaderNode(t, cluster, topic, 0)
	first, err := cluster.Status(controller)
	if err != nil {
		t.Fatal(err)
	}
	cut := time.Now()
	cluster.Sever(controller, others(cluster, controller)...)
	cluster.Sever(leader, others(cluster, controller, leader)...)
	second := awaitSuccessor(t, cluster, controller, first.ControllerEpoch)
	t.Logf("%s is active %v after %s was cut off", second, time.Since(cut).Round(time.Millisecond), controller)
	awaitOtherLeaders(t, cluster, topic, leader)
	t.Logf("the other brokers stopped listing %s as a leader after %v", leader, time.Since(cut).Round(time.Millisecond))
	awaitProgressEverywhere(t, producer, 6)
	t.Logf("every partition accepts records after %v", time.Since(cut).Round(time.Millisecond))
	createThrough(t, cluster, others(cluster, leader), "meanwhile")

	cluster.Heal(controller)
	cluster.Heal(leader)
	healed := time.Now()
	cluster.AwaitReady(controller)
	cluster.AwaitReady(leader)
	t.Logf("both are ready %v after the network was healed", time.Since(healed).Round(time.Millisecond))
	awaitProgressEverywhere(t, producer, 6)
	t.Logf("every partition accepts records %v after the network was healed", time.Since(healed).Round(time.Millisecond))
	endSending()
	if err := <-produced; err != nil {
		t.Errorf("the producer received errors: %v", err)
	}
	watch.check(t)
	awaitFullISR(t, cluster, topic)
	checkKept(t, cluster, topic, producer.Acked())
	quiet := cluster.AwaitAgreement(patience)
	t.Logf("%d records sent, %d acknowledged; six processes at metadata offset %d, digest %s",
		producer.Sent(), len(producer.Acked()), quiet.MetadataOffset, quiet.Digest)
}
