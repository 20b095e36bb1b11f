package torture

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/test/harness"
	"github.com/skiffmq/skiff/cmd/test/records"
)

var outage = flag.Duration("outage", 6*time.Second, "how long the only complete copy stays away; `make power-cuts` exceeds five minutes")

// room is a cluster with one quorum node, whose nodes can lose power. Its topics have one partition.
type room struct {
	*system
	t     *testing.T
	acked map[string][]records.Acked // by topic
}

// onEachFileSystem runs a story on ext4 and on XFS, at the same time.
func onEachFileSystem(t *testing.T, brokers int, settings []string, story func(r *room)) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	for _, fileSystem := range []string{harness.Ext4, harness.XFS} {
		all.Go(func() {
			t.Run(fileSystem, func(t *testing.T) {
				harness.NeedNamespaces(t)
				harness.NeedDisks(t, fileSystem)
				dir, nodes := harness.NewDir(t), []string{"c1", "b1", "b2", "b3", "b4", "b5"}[:1+brokers]
				disks := harness.MountDisks(t, dir, fileSystem, 300<<20, nodes...)
				cluster := harness.Start(t, harness.Options{Dir: dir, Controllers: 1, Brokers: brokers, Namespaces: true, Set: settings})
				s, err := newSystem(t.Context(), cluster, "t", disks)
				if err != nil {
					t.Fatal(err)
				}
				defer s.close()
				story(&room{system: s, t: t, acked: map[string][]records.Acked{}})
			})
		})
	}
}

func (r *room) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// create creates a topic. Each config is KEY=VALUE.
func (r *room) create(name string, replicas []int32, configs ...string) {
	r.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1, ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
	}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		topic.Configs = append(topic.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, topic)
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.BootstrapServers()...))
	r.must(err)
	defer client.Close()
	response, err := request.RequestWith(r.t.Context(), client)
	r.must(err)
	r.must(kerr.ErrorForCode(response.Topics[0].ErrorCode))
	r.cluster.AwaitAgreement(patience)
}

// produce writes n records with acks=all.
func (r *room) produce(topic string, n int) {
	r.t.Helper()
	p, err := records.NewProducer(records.ProducerOptions{
		Seeds: r.cluster.BootstrapServers(), Topic: topic, Producer: uint32(len(r.acked[topic])), InFlight: inFlight, ValueBytes: valueBytes,
		Client: []kgo.Opt{kgo.MetadataMinAge(pollInterval)},
	})
	r.must(err)
	defer p.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	r.must(p.Send(ctx, n))
	r.acked[topic] = append(r.acked[topic], p.Acked()...)
}

// produceHalfSynced writes 2n records, of which only the first n are on the disks.
func (r *room) produceHalfSynced(n int) {
	r.t.Helper()
	r.produce(r.topic, n)
	for _, d := range r.disks {
		r.must(d.Sync())
	}
	r.produce(r.topic, n)
}

// loseRecords cuts the power of brokers. It fails unless each loses records, because the story would then prove nothing.
func (r *room) loseRecords(brokers ...string) {
	r.t.Helper()
	before := map[string]int64{}
	for _, name := range brokers {
		before[name] = r.segmentBytes(name)
	}
	r.must(r.cutPower(r.t.Context(), brokers...))
	for _, name := range brokers {
		if after := r.segmentBytes(name); after >= before[name] {
			r.t.Fatalf("%s has %d bytes of records after the power cut, want fewer than %d", name, after, before[name])
		}
	}
}

func (r *room) segmentBytes(broker string) (sum int64) {
	r.t.Helper()
	disk := os.DirFS(r.disks[broker].Path())
	segments, err := fs.Glob(disk, "partitions/*/*.log")
	r.must(err)
	for _, name := range segments {
		info, err := fs.Stat(disk, name)
		r.must(err)
		sum += info.Size()
	}
	return sum
}

// start starts nodes, and waits until each broker among them serves clients. It may still be out of sync.
func (r *room) start(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.must(r.powerOn(r.t.Context(), name))
	}
	for _, name := range names {
		if view := r.views[name]; view != nil {
			r.must(await(r.t.Context(), name+" serves clients", func(ctx context.Context) error {
				_, err := view.Topic(ctx, r.topic)
				return err
			}))
		}
	}
}

func (r *room) awaitISR(want ...int32) {
	r.t.Helper()
	r.must(await(r.t.Context(), fmt.Sprint("the ISR is ", want), func(ctx context.Context) error {
		partitions, err := r.partitions(ctx)
		if err == nil && !slices.Equal(slices.Sorted(slices.Values(partitions[0].ISR)), want) {
			err = fmt.Errorf("it is %v", partitions[0].ISR)
		}
		return err
	}))
}

// violations compares a topic with what was acknowledged.
func (r *room) violations(topic string) []records.Violation {
	r.t.Helper()
	r.produce(topic, 1) // the high watermark then covers all earlier records
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	read, err := records.ReadAll(ctx, r.cluster.BootstrapServers(), topic)
	r.must(err)
	return records.Check(r.acked[topic], read)
}

// checkKept waits for full ISRs, so that every truncation has happened, and checks that the topics have lost nothing.
func (r *room) checkKept(topics ...string) {
	r.t.Helper()
	r.must(r.awaitFullISR(r.t.Context()))
	for _, topic := range topics {
		if v := r.violations(topic); len(v) > 0 {
			r.t.Errorf("topic %s: %d violations for %d acknowledged records; the first is %v", topic, len(v), len(r.acked[topic])-1, v[0])
		}
	}
}

func TestFlushedTopicsSurviveAPowerCutOfAllNodes(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		for _, topic := range [][]string{{"t", "flush.messages=1"}, {"by-time", "flush.ms=0"}, {"cached"}} {
			r.create(topic[0], []int32{1, 2, 3}, topic[1:]...)
			r.produce(topic[0], 1000)
		}
		r.must(r.cutPower(r.t.Context(), "b1", "b2", "b3", "c1"))
		r.start("c1", "b1", "b2", "b3")
		r.checkKept("t", "by-time")
		if len(r.violations("cached")) == 0 {
			r.t.Error("a topic without flush settings has lost nothing, so the power cut was not real")
		}
	})
}

func TestALongerLogOutsideTheISRWinsAfterAPowerCut(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		r.create("t", []int32{1, 2, 3}, "min.insync.replicas=2")
		r.produceHalfSynced(1000)
		r.cluster.StopNode("b3")
		r.loseRecords("b1", "b2")
		r.start("b3")
		r.start("b1", "b2")
		r.checkKept("t")
	})
}

func TestTheLastISRMemberDoesNotEraseCompleteLogsAfterAPowerCut(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		r.create("t", []int32{1, 2, 3}, "min.insync.replicas=1")
		r.produceHalfSynced(1000)
		r.cluster.StopNode("b2")
		r.cluster.StopNode("b3")
		r.loseRecords("b1")
		r.start("b2", "b3")
		r.start("b1")
		r.checkKept("t")
	})
}

func TestAPartitionWaitsForTheOnlyCompleteLog(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		r.create("t", []int32{1, 2, 3}, "min.insync.replicas=2")
		r.produce("t", 1000)
		r.loseRecords("b2", "b3")
		r.awaitISR(1)
		r.cluster.Kill("b1")
		r.start("b2", "b3")
		rest(r.t.Context(), *outage)
		if out, err := r.cluster.Skiff("doctor"); err == nil || !strings.Contains(out, "t-0 has no leader and waits for broker 1") {
			r.t.Errorf("doctor does not say that the partition waits for broker 1 (%v):\n%s", err, out)
		}
		r.start("b1")
		r.checkKept("t")
	})
}

func TestACancelDoesNotLeaveOnlyABrokerThatLostPower(t *testing.T) {
	// The session is long, so that broker 1 is not fenced before the cancel.
	onEachFileSystem(t, 5, []string{"broker.session.timeout.ms=30000"}, func(r *room) {
		r.create("t", []int32{1, 2}, "min.insync.replicas=2")
		r.produce("t", 100)
		r.cluster.StopNode("b2")
		r.cluster.StopNode("b5") // the move cannot finish
		_, err := r.cluster.SkiffWithInput(`[{"topic": "t", "partition": 0, "to": [3, 4, 5]}]`, "reassign", "apply", "-")
		r.must(err)
		r.awaitISR(1, 3, 4)
		r.produce("t", 100)
		r.loseRecords("b1")
		if _, err := r.cluster.Skiff("reassign", "cancel", "t-0"); err == nil || !strings.Contains(err.Error(), "min.insync.replicas") {
			r.t.Errorf("the cancel returns %v, want a refusal that names min.insync.replicas", err)
		}
		r.start("b1", "b2", "b5")
		r.checkKept("t")
	})
}
