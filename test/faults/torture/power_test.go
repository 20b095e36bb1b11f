package torture

import (
	"context"
	"errors"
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

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

var absence = flag.Duration("absence", 6*time.Second,
	"how long the only complete copy stays away; `make long SUITE=power-cuts` exceeds five minutes")

// room is a run with one quorum node, whose nodes can lose power. Its own topics have one partition. The topics of the
// load and the prober are durable, so they must lose nothing either.
type room struct {
	stage
	// ids and acked are by topic.
	ids   map[string]fsm.UUID
	acked map[string][]records.Acked
	// producers counts the calls of produce.
	producers uint32
}

// onEachFileSystem plays a story on ext4 and on XFS, at the same time.
func onEachFileSystem(t *testing.T, brokers int, settings []string, story func(r *room)) {
	t.Parallel()
	var all sync.WaitGroup
	defer all.Wait()
	for _, fileSystem := range []string{harness.Ext4, harness.XFS} {
		all.Go(func() {
			t.Run(fileSystem, func(t *testing.T) {
				play(t,
					Options{Durable: true, Set: settings, controllers: 1, brokers: brokers, fileSystem: fileSystem}, func(s *stage) {
						r, own := &room{stage: *s, ids: map[string]fsm.UUID{}, acked: map[string][]records.Acked{}}, *s.system
						r.system, own.topic = &own, "t"
						story(r)
					})
			})
		})
	}
}

// end ends nodes with a verb.
func (r *room) end(verb string, names ...string) {
	r.t.Helper()
	r.expect(verb, names)
	r.doAll(verb, names...)
}

func (r *room) expect(fault string, names []string) {
	for _, name := range names {
		r.examiner.expect(fault+" "+name, r.site(name))
	}
}

// create creates a topic. Each config is KEY=VALUE.
func (r *room) create(name string, replicas []int32, configs ...string) {
	r.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: replicas}},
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
	r.ids[name] = response.Topics[0].TopicID
	r.must(await(r.t.Context(), "all brokers have the topic", func(ctx context.Context) (err error) {
		for _, view := range r.views {
			_, failed := view.Topic(ctx, name)
			err = errors.Join(err, failed)
		}
		return err
	}))
}

// produce writes n records with acks=all.
func (r *room) produce(topic string, n int) {
	r.t.Helper()
	r.producers++
	p, err := records.NewProducer(records.ProducerOptions{
		Seeds: r.cluster.BootstrapServers(), Topic: topic, Producer: r.producers, InFlight: inFlight, ValueBytes: valueBytes,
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

// loseRecords cuts the power of brokers.
// It fails unless each loses records, because the story would then prove nothing.
func (r *room) loseRecords(brokers ...string) {
	r.t.Helper()
	before := map[string]int64{}
	for _, name := range brokers {
		before[name] = r.segmentBytes(name)
	}
	r.expect("power cut", brokers)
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
	segments, err := fs.Glob(disk, fmt.Sprintf("partitions/%v-0/*.log", r.ids[r.topic]))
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
			r.t.Errorf("topic %s: %d violations for %d acknowledged records; the first is %v",
				topic, len(v), len(r.acked[topic])-1, v[0])
		}
	}
}

func TestFlushedTopicsSurviveAPowerCutOfAllNodes(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		for _, topic := range [][]string{{"t", "flush.messages=1"}, {"by-time", "flush.ms=0"}, {"cached"}} {
			r.create(topic[0], []int32{1, 2, 3}, topic[1:]...)
			r.produce(topic[0], 1000)
		}
		nodes := []string{"b1", "b2", "b3", "c1"}
		r.expect("power cut", nodes)
		r.must(r.cutPower(r.t.Context(), nodes...))
		r.start("c1", "b1", "b2", "b3")
		r.checkKept("t", "by-time")
		if len(r.violations("cached")) == 0 {
			r.t.Error("a topic without flush settings has lost nothing, so the power cut was not real")
		}
		for _, name := range nodes[:3] { // doctor reports that loss until an operator has seen it
			r.skiff("broker", "purge", "--data-dir", r.disks[name].Path(), "--given-up", "--yes")
		}
	})
}

func TestALongerLogOutsideTheISRWinsAfterAPowerCut(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		r.create("t", []int32{1, 2, 3}, "min.insync.replicas=2")
		r.produceHalfSynced(1000)
		r.end(localcluster.Stop, "b3")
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
		r.end(localcluster.Stop, "b2", "b3")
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
		r.end(localcluster.Kill, "b1")
		r.start("b2", "b3")
		rest(r.t.Context(), *absence)
		// Doctor names only one of the waiting partitions.
		if out, err := r.cluster.Skiff("doctor"); err == nil ||
			!strings.Contains(out, "has no leader and waits for broker 1") {
			r.t.Errorf("doctor does not say that a partition waits for broker 1 (%v):\n%s", err, out)
		}
		if name, err := r.leader(r.t.Context(), 0); err == nil {
			r.t.Errorf("%s leads t-0, want no leader", name)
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
		r.end(localcluster.Stop, "b2", "b5") // the move cannot finish
		_, err := r.cluster.SkiffWithInput(`[{"topic": "t", "partition": 0, "to": [3, 4, 5]}]`, "reassign", "apply", "-")
		r.must(err)
		r.awaitISR(1, 3, 4)
		r.produce("t", 100)
		r.loseRecords("b1")
		if _, err := r.cluster.Skiff("reassign", "cancel", "t-0"); err == nil ||
			!strings.Contains(err.Error(), "min.insync.replicas") {
			r.t.Errorf("the cancel returns %v, want a refusal that names min.insync.replicas", err)
		}
		r.start("b1", "b2", "b5")
		r.checkKept("t")
	})
}
