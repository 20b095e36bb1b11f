package torture

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
	"github.com/skiffmq/skiff/test/harness/records"
)

// SeedFlag is shared with the tests in package torture_test, whose TestMain replaces 0.
var SeedFlag = flag.Uint64("seed", 1, "seed of the schedule and the workload; 0 picks a new one")

var blackouts = flag.Int("blackouts", 0,
	"number of power cuts of all brokers on each file system; see `make long SUITE=blackouts`")

// TestDurableTopicsSurviveManyBlackouts cuts the power of all brokers at once, while the records and the transactions
// of a run go on. Before each cut, it changes the logs in another way.
func TestDurableTopicsSurviveManyBlackouts(t *testing.T) {
	if *blackouts == 0 {
		t.Skip("run `make long SUITE=blackouts`")
	}
	t.Logf("seed %d", *SeedFlag)
	for _, fileSystem := range []string{harness.Ext4, harness.XFS} {
		t.Run(fileSystem, func(t *testing.T) {
			t.Parallel()
			// For only sizes the disks.
			o := Options{
				Seed: *SeedFlag, For: time.Duration(*blackouts) * 10 * time.Second, Durable: true, Transactions: true,
				controllers: 1, brokers: 3, fileSystem: fileSystem,
			}
			play(t, o, func(s *stage) {
				r, own := &room{stage: *s, ids: map[string]fsm.UUID{}, acked: map[string][]records.Acked{}}, *s.system
				r.system, own.topic = &own, "t"
				r.create("t", []int32{1, 2}, "flush.messages=1", "min.insync.replicas=2", "internal.segment.bytes=100000")
				r.awaitJournals()
				for cut := range *blackouts {
					before := r.replays()
					r.blackout(cut, rand.New(rand.NewPCG(*SeedFlag, uint64(cut))))
					if r.replays() == before {
						t.Errorf("no broker has replayed its journal after power cut %d", cut)
					}
					r.must(s.awaitFullISR(t.Context()))
					r.must(s.work.awaitProgress(t.Context()))
					r.checkKept("t")
				}
				r.checkReplicasAreEqual(topicName)
				t.Logf("%d power cuts of all brokers, and %d replays of a journal", *blackouts, r.replays())
			})
		})
	}
}

func TestADurableTopicDoesNotWaitForABrokerThatNeverReturns(t *testing.T) {
	onEachFileSystem(t, 3, nil, func(r *room) {
		r.create("t", []int32{1, 2, 3}, "flush.messages=1", "min.insync.replicas=2")
		r.create("changed", []int32{1, 2, 3})
		r.awaitJournals()
		r.produce("changed", 100)
		r.skiff("topic", "alter", "changed", "--config", "flush.messages=1")
		for range 5 {
			r.produce("t", 200) // more than a block, because ext4 can store a new size inside an allocated one at any time
			r.produce("changed", 20)
		}
		r.expect("power cut", []string{"c1"})
		r.must(r.cutPower(r.t.Context(), "c1"))
		r.loseRecords("b1", "b2", "b3") // only the journals have them now
		r.start("c1", "b2", "b3")
		r.awaitISR(2, 3)
		if v := r.violations("t"); len(v) > 0 {
			r.t.Errorf("I35: %d violations without the last leader; the first is %v", len(v), v[0])
		}
		r.start("b1") // the final checks of a run need all brokers
		r.checkKept("t", "changed")
	})
}

// awaitJournals writes to a durable topic until every broker has done enough fsyncs to create its journal.
func (r *room) awaitJournals() {
	r.create("busy", []int32{1, 2, 3}, "flush.messages=1")
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.BootstrapServers()...), kgo.ProducerLinger(0))
	r.must(err)
	defer client.Close()
	r.must(await(r.t.Context(), "every broker has a journal", func(ctx context.Context) (err error) {
		for range 100 {
			r.must(client.ProduceSync(ctx, &kgo.Record{Topic: "busy"}).FirstErr())
		}
		for _, broker := range r.ofRole(localcluster.Broker) {
			_, missing := os.Stat(filepath.Join(r.disks[broker.Name].Path(), partlog.JournalName))
			err = errors.Join(err, missing)
		}
		return err
	}))
}

// blackout cuts the power of all brokers once, and starts them again.
func (r *room) blackout(cut int, random *rand.Rand) {
	ctx, brokers := r.t.Context(), []string{"b1", "b2", "b3"}
	restUpTo := func(d time.Duration) { rest(ctx, time.Duration(random.Int64N(int64(d)))) }
	random.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	for range 20 {
		r.produce("t", 5)
	}
	restUpTo(2 * time.Second)
	r.expect("power cut", brokers)
	switch cut % 5 {
	case 1: // leaders change, and followers truncate
		r.doAll(localcluster.Kill, brokers[0])
		restUpTo(time.Second)
		r.doAll(localcluster.Restart, brokers[0])
		restUpTo(time.Second)
	case 2: // the power fails during or just after a replay
		r.doAll(localcluster.Kill, brokers...)
		r.doAll(localcluster.Restart, brokers...)
		restUpTo(500 * time.Millisecond)
	case 3:
		r.deleteRecords()
	case 4: // a replica leaves, and later returns as a new log
		plan := fmt.Sprintf(`[{"topic": "t", "partition": 0, "to": [%d, %d]}]`, (cut/5+1)%3+1, (cut/5+2)%3+1)
		_, err := r.cluster.SkiffWithInput(plan, "reassign", "apply", "-")
		r.must(err)
		r.produce("t", 5)
	}
	r.must(r.cutPower(ctx, brokers...))
	r.start(brokers...)
}

// deleteRecords deletes the first half of topic t, and expects only the rest from then on.
func (r *room) deleteRecords() {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.BootstrapServers()...))
	r.must(err)
	defer client.Close()
	acked := r.acked["t"]
	var before kadm.Offsets
	before.AddOffset("t", 0, acked[len(acked)/2].Offset, -1)
	r.must(await(r.t.Context(), "the records are deleted", func(ctx context.Context) error {
		results, err := kadm.NewClient(client).DeleteRecords(ctx, before)
		if err != nil {
			return err
		}
		return results.Error()
	}))
	r.acked["t"] = acked[len(acked)/2:]
}

// checkReplicasAreEqual compares the segments of a topic on all brokers.
// The load goes on, so they may end at different places.
func (r *room) checkReplicasAreEqual(topic string) {
	described, err := r.views["b1"].Topic(r.t.Context(), topic)
	r.must(err)
	for _, p := range described.Partitions {
		var logs [][]byte
		for _, broker := range p.Replicas {
			disk := os.DirFS(r.disks[fmt.Sprint("b", broker)].Path())
			names, err := fs.Glob(disk, fmt.Sprintf("partitions/%v-%d/*.log", fsm.UUID(described.TopicID), p.Partition))
			r.must(err)
			var log []byte
			for _, name := range names {
				segment, err := fs.ReadFile(disk, name)
				r.must(err)
				log = append(log, segment...)
			}
			logs = append(logs, log)
		}
		slices.SortFunc(logs, func(a, b []byte) int { return len(a) - len(b) })
		if len(logs[0]) == 0 || !bytes.HasPrefix(logs[1], logs[0]) || !bytes.HasPrefix(logs[2], logs[1]) {
			r.t.Errorf("I14: the replicas of %s-%d differ; they have %d, %d and %d bytes",
				topic, p.Partition, len(logs[0]), len(logs[1]), len(logs[2]))
		}
	}
}

// replays counts the starts that have replayed a journal. It fails the test if a journal has reported damage.
func (r *room) replays() (n int) {
	for _, broker := range r.ofRole(localcluster.Broker) {
		log, err := os.ReadFile(filepath.Join(r.cluster.Dir(), "logs", broker.Name+".log"))
		r.must(err)
		n += strings.Count(string(log), "journal replayed")
		if _, rest, found := strings.Cut(string(log), "journal could not restore"); found {
			r.t.Errorf("%s: journal could not restore%.300s", broker.Name, rest)
		}
	}
	return n
}
