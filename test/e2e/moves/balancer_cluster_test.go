package moves

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

const (
	// settle is balance.settle.ms. calm outlasts it, a report of usage, and the pause between two plans.
	settle = 2 * time.Second
	calm   = settle + 8*time.Second
	// slowCopies keeps moves running until a test sets fastCopies.
	slowCopies = "reassignment.max.bytes.per.second=1048576"
	fastCopies = "reassignment.max.bytes.per.second=33554432"
	// fillBytes is the size of the records that fill a topic. filler is their producer, which is not one of the load.
	fillBytes, filler = 32 << 10, 100
)

// filled describes a topic whose largest partitions are four times as large as its smallest.
type filled struct {
	name                 string
	partitions, replicas int
	bytes                int
}

// usualTopics have 72 MiB of replicas. The first also gets the load.
var usualTopics = []filled{{"orders", 12, 3, 16 << 20}, {"logs", 10, 2, 12 << 20}}

// balanced is a cluster of four brokers with filled topics. It begins with balance.mode=suggest.
type balanced struct {
	*moves
	topics []filled
	acked  map[string][]records.Acked
	work   *harness.Load
}

// startBalanced starts the cluster, and places the topics on the given brokers.
func startBalanced(t *testing.T, o harness.Options, topics []filled, brokers ...int32) *balanced {
	o.Brokers = 4
	o.Set = append(o.Set, fmt.Sprint("balance.settle.ms=", settle.Milliseconds()))
	b := &balanced{moves: &moves{report: newReport(t)}, topics: topics, acked: map[string][]records.Acked{}}
	b.Cluster = harness.Start(t, o)
	b.seen = observe(t, b.Controllers())
	for _, topic := range topics {
		placed := make([][]int32, topic.partitions)
		for i := range placed {
			turn := i % len(brokers)
			placed[i] = slices.Concat(brokers[turn:], brokers[:turn])[:topic.replicas]
		}
		b.create(t, topic.name, topic.partitions, 0, placed,
			map[string]string{"min.insync.replicas": fmt.Sprint(topic.replicas - 1)})
		b.fill(t, topic)
	}
	b.report.note("the topics are filled")
	return b
}

func (b *balanced) fill(t *testing.T, topic filled) {
	var turns []int
	for p := range topic.partitions {
		turns = append(turns, slices.Repeat([]int{p}, 1+p*4/topic.partitions)...)
	}
	next := -1
	partitioner := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		return func(*kgo.Record, int) int { next++; return turns[next%len(turns)] }
	})
	p, err := records.NewProducer(records.ProducerOptions{
		Seeds: b.BootstrapServers(), Topic: topic.name, Producer: filler, InFlight: 512, ValueBytes: fillBytes,
		Client: []kgo.Opt{
			kgo.RecordPartitioner(partitioner), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerBatchMaxBytes(256 << 10),
			kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(200 * time.Millisecond),
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if err := p.Send(t.Context(), topic.bytes/fillBytes); err != nil {
		t.Fatal(err)
	}
	b.acked[topic.name] = p.Acked()
}

func (b *balanced) startLoad(t *testing.T) {
	b.work = harness.StartLoad(t, b.BootstrapServers(), b.topics[0].name, b.topics[0].partitions, 200)
}

// checkRecords ends the load, and checks that every acknowledged record can be read.
func (b *balanced) checkRecords(t *testing.T) {
	b.work.AwaitProgress(t)
	b.report.note("%s", b.work.End(t, b.BootstrapServers()))
	for topic, acked := range b.acked {
		read, err := records.ReadAll(t.Context(), b.BootstrapServers(), topic)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range records.Check(acked, read) {
			t.Errorf("%s: %v", topic, v)
		}
	}
}

func (b *balanced) set(t *testing.T, configs ...string) {
	t.Helper()
	b.skiff(t, append([]string{"config", "set", "cluster"}, configs...)...)
}

// decode runs the tool, and decodes its output into value.
func (b *balanced) decode(t *testing.T, value any, args ...string) {
	t.Helper()
	unmarshal(t, b.skiff(t, append(args, "-o", "json")...), value)
}

func unmarshal(t *testing.T, output string, value any) {
	t.Helper()
	if err := json.Unmarshal([]byte(output), value); err != nil {
		t.Fatalf("%v:\n%s", err, output)
	}
}

// await waits until the image passes the check. If it does not, the log shows what an operator would see.
func (b *balanced) await(t *testing.T, what string, check func(*fsm.Image) error) {
	t.Helper()
	passed := false
	defer func() {
		if !passed {
			b.show("balance", "status")
			b.show("reassign", "list")
		}
	}()
	b.seen.await(t, what, check)
	passed = true
	b.report.note("%s", what)
}

// show logs the output of a command, which may fail.
func (b *balanced) show(args ...string) {
	output, err := b.Skiff(args...)
	b.report.note("skiff %v: %v\n%s", args, err, output)
}

// inSync returns an error if a replica is moving or outside the ISR.
func (b *balanced) inSync(img *fsm.Image) error {
	var err error
	for _, topic := range b.topics {
		err = errors.Join(err, fullISRs(img, topic.name))
	}
	return err
}

// awaitEven waits until the brokers are even, and the balancer has nothing left to do. It ignores the
// balancer's problems, because the disk of the machine may be above 80 %.
func (b *balanced) awaitEven(t *testing.T, brokers ...int32) {
	t.Helper()
	var bytes map[int32]int64
	b.await(t, fmt.Sprint("brokers ", brokers, " are even"), func(img *fsm.Image) (err error) {
		if err := errors.Join(b.inSync(img), b.spreadOn(img, brokers)); err != nil {
			return err
		}
		if bytes, err = b.bytesOn(img, brokers); err != nil {
			return err
		}
		if err := CheckBytes(bytes); err != nil {
			return err
		}
		var status inspect.Balance
		if b.decode(t, &status, "balance", "status"); status.Plan.NumMoves > 0 || status.Running > 0 {
			return fmt.Errorf("the balancer is not done: %+v", status)
		}
		return nil
	})
	b.report.note("bytes: %v", bytes)
}

func (b *balanced) spreadOn(img *fsm.Image, brokers []int32) error {
	for _, topic := range b.topics {
		partitions, err := partitionsOf(img, topic.name)
		replicas, leaders := map[int32]int{}, map[int32]int{}
		for _, id := range brokers {
			replicas[id], leaders[id] = 0, 0
		}
		for _, p := range partitions {
			leaders[p.Replicas[0]]++
			for _, id := range p.Replicas {
				replicas[id]++
			}
		}
		if err := errors.Join(err, CheckReplicas(topic.name, replicas),
			CheckReplicas(topic.name+" that are preferred leaders", leaders)); err != nil {
			return err
		}
	}
	return nil
}

// bytesOn measures the segment files of the brokers, so that it does not depend on what they report.
func (b *balanced) bytesOn(img *fsm.Image, brokers []int32) (map[int32]int64, error) {
	bytes := map[int32]int64{}
	for _, id := range brokers {
		bytes[id] = 0
		dir := os.DirFS(filepath.Join(b.Dir(), b.BrokerNode(id), stray.PartitionsDir))
		segments, err := fs.Glob(dir, "*/*.log")
		if err != nil || len(segments) != img.NumReplicasOf(id) { // a replica that has left may still be there
			return nil, errors.Join(err,
				fmt.Errorf("broker %d has %d segments for %d replicas", id, len(segments), img.NumReplicasOf(id)))
		}
		for _, name := range segments {
			info, err := fs.Stat(dir, name)
			if err != nil {
				return nil, err
			}
			bytes[id] += info.Size()
		}
	}
	return bytes, nil
}

func (b *balanced) awaitMove(t *testing.T) {
	t.Helper()
	b.await(t, "replicas are moving", func(*fsm.Image) error {
		if len(b.seen.moves()) == 0 {
			return errors.New("no move has begun")
		}
		return nil
	})
}

// failOver kills the active controller while replicas are being copied at slowCopies. It then lets them finish.
func (b *balanced) failOver(t *testing.T) {
	b.awaitMove(t)
	b.Kill(b.ActiveController())
	if b.inSync(b.seen.image.Load()) == nil {
		t.Error("no move was running at the failover, so the test proves nothing")
	}
	b.report.note("%s is the new controller", b.ActiveController())
	b.set(t, fastCopies)
}

// checkStill checks that no move begins during an action, or within the time that the balancer needs to react to it.
func (b *balanced) checkStill(t *testing.T, action func()) {
	t.Helper()
	before := len(b.seen.moves())
	action()
	<-time.After(calm)
	if moves := b.seen.moves()[before:]; len(moves) > 0 {
		t.Errorf("want no moves, got %+v", moves)
	}
}
