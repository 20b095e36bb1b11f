package brokerdtest_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// withDamage runs a test with the records 0 to 4 in t-0, each in its own batch.
// The brokers purge all strays that they may.
func withDamage(t *testing.T, minISR string, test func(o *outage, first, second, third *brokerdtest.Broker)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := &outage{t: t}
		o.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
			cfg.BootID, cfg.StrayAge, cfg.StrayFreeBytesMin = "boot", time.Second, math.MaxInt64
		})
		o.CreateTopic("t", 1, 3, map[string]*string{"min.insync.replicas": &minISR})
		o.produce()
		first, second, third := replicasOf(o.Cluster)
		test(o, first, second, third)
	})
}

// edit changes a broker's only segment in place.
func (o *outage) edit(b *brokerdtest.Broker, change func([]byte) []byte) {
	o.t.Helper()
	synctest.Wait()
	segments, _ := filepath.Glob(filepath.Join(b.Dir, "partitions", "*", "*.log"))
	content, err := os.ReadFile(segments[0])
	if err == nil {
		err = os.WriteFile(segments[0], change(content), 0o600)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

// Positions in a batch of withDamage.
const inBaseOffset, inLength, inEpochHigh, inEpochLow, inValue = 7, 10, 12, 15, 70

func flip(batch, position int) func([]byte) []byte {
	return func(b []byte) []byte { b[len(b)/5*batch+position] ^= 1; return b }
}

var kindsOfDamage = map[string]func([]byte) []byte{
	"value": flip(1, inValue), "last value": flip(4, inValue),
	"base offset": flip(2, inBaseOffset), "length": flip(4, inLength),
	"epoch": flip(1, inEpochLow), "last epoch": flip(4, inEpochHigh), "short": func(b []byte) []byte { return b[:len(b)/2] },
}

// readAt fetches from an offset for some seconds.
func (o *outage) readAt(offset int64) {
	client := o.Client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(offset)}}))
	defer client.Close()
	ctx, cancel := context.WithTimeout(o.t.Context(), 3*time.Second)
	defer cancel()
	client.PollFetches(ctx)
}

// holds reports whether a file of a broker has a record.
func (o *outage) holds(b *brokerdtest.Broker, pattern string, record int) bool {
	synctest.Wait()
	files, _ := filepath.Glob(filepath.Join(b.Dir, pattern))
	for _, name := range files {
		if content, _ := os.ReadFile(name); bytes.Contains(content, []byte(o.acked[record])) {
			return true
		}
	}
	return false
}

func (o *outage) awaitEqualReplicas() {
	o.t.Helper()
	o.Await("the replicas are equal", func() bool {
		contents := map[string]int{}
		for _, b := range o.Brokers {
			segments, _ := filepath.Glob(filepath.Join(b.Dir, "partitions", "*", "*.log"))
			for _, name := range segments {
				content, _ := os.ReadFile(name)
				if contents[string(content)]++; contents[string(content)] == len(o.Brokers) {
					return true
				}
			}
		}
		return false
	})
	o.checkNothingIsLost()
}

// crashInOrder leaves the last brokers in the ELR.
func (o *outage) crashInOrder(brokers ...*brokerdtest.Broker) {
	for _, b := range brokers {
		o.Crash(b)
		time.Sleep(time.Second)
	}
}

func TestALogThatRecoveryHasCutIsNotElected(t *testing.T) {
	t.Parallel()
	for name, damage := range kindsOfDamage {
		for _, minISR := range []string{"1", "2"} {
			t.Run(fmt.Sprint(name, ", min ISR ", minISR), func(t *testing.T) {
				withDamage(t, minISR, func(o *outage, first, second, third *brokerdtest.Broker) {
					o.crashInOrder(third, second, first)
					o.edit(first, damage)
					o.Start(first)
					time.Sleep(6 * time.Second)
					o.Crash(first) // the next recovery finds nothing to cut
					o.Start(first)
					time.Sleep(12 * time.Second)
					o.Start(second)
					o.Start(third)
					o.awaitEqualReplicas()
				})
			})
		}
	}
}

func TestTheLongestOfThreeCutLogsLeadsAndTheRestIsSaved(t *testing.T) {
	withDamage(t, "3", func(o *outage, first, second, third *brokerdtest.Broker) {
		o.crashInOrder(third, second, first)
		for i, b := range []*brokerdtest.Broker{first, second, third} {
			o.edit(b, flip(i+1, inValue))
			o.Start(b)
			if time.Sleep(12 * time.Second); b != third && !o.holds(first, "stray/*.tail", 4) {
				o.t.Error("the records behind the damage are gone")
			}
		}
		o.acked = o.acked[:3]
		o.awaitEqualReplicas()
	})
}

// tailQuota is a file system that refuses tails until it is lifted.
type tailQuota struct {
	vfs.OSFS
	lifted atomic.Bool
}

// Open implements vfs.FS.
func (q *tailQuota) Open(name string, create bool) (vfs.File, error) {
	if strings.HasSuffix(name, ".tail.tmp") && !q.lifted.Load() {
		return nil, syscall.EDQUOT
	}
	return q.OSFS.Open(name, create)
}

func TestRecoveryCutsNothingThatItCannotSave(t *testing.T) {
	t.Parallel()
	for _, othersFirst := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			o, quota := &outage{t: t}, &tailQuota{}
			o.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) { cfg.BootID, cfg.LogFS = "boot", quota })
			o.CreateTopic("t", 1, 3, map[string]*string{"min.insync.replicas": new("2")})
			o.produce()
			first, second, third := replicasOf(o.Cluster)
			o.crashInOrder(third, second, first)
			o.edit(first, flip(1, inValue))
			o.Start(first)
			o.Await("the broker is unfenced", func() bool { b, _ := o.Image().Broker(first.ID); return b.Active() })
			if othersFirst {
				o.Start(second)
				o.Start(third)
				o.AwaitISR("t", 0, second.ID, third.ID)
				o.produce()
			}
			if time.Sleep(30 * time.Second); !o.holds(first, "partitions/*/*.log", 4) {
				t.Error("the records behind the damage are gone")
			}
			quota.lifted.Store(true)
			o.Await("they are saved", func() bool { return o.holds(first, "stray/*.tail", 4) })
			if time.Sleep(12 * time.Second); !othersFirst {
				o.Start(second)
				o.Start(third)
			}
			o.awaitEqualReplicas()
		})
	}
}

func TestADamagedLeaderIsCopiedAgain(t *testing.T) {
	t.Parallel()
	for name, damage := range kindsOfDamage {
		t.Run(name, func(t *testing.T) {
			withDamage(t, "2", func(o *outage, first, _, _ *brokerdtest.Broker) {
				o.edit(first, damage)
				o.checkNothingIsLost()
				o.awaitEqualReplicas()
				o.Await("the old log is purged", func() bool { return !o.holds(first, "stray/*/*.log", 0) })
			})
		})
	}
}

func TestInSyncFollowersMakeTheLeaderVerifyABatch(t *testing.T) {
	withDamage(t, "2", func(o *outage, first, second, third *brokerdtest.Broker) {
		client := o.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		o.Quorum.Net.Partition(first.Name, second.Name)
		o.Quorum.Net.Partition(first.Name, third.Name)
		produce(o.t, client, "t", 5, 1) // for the fetches that are waiting
		time.Sleep(time.Second)
		produce(o.t, client, "t", 6, 1)
		o.edit(first, func(b []byte) []byte { b[len(b)-2] ^= 1; return b })
		o.Heal(first)
		o.Await("the repair", func() bool { return first.Status().Replicas.Repairs == 1 })
	})
}

// With min.insync.replicas=3 the replica cannot be repaired, and stays in the ISR.
func TestALeaderWithoutItsFirstSegmentMakesNoFollowerDelete(t *testing.T) {
	withDamage(t, "3", func(o *outage, first, _, _ *brokerdtest.Broker) {
		admin := kadm.NewClient(o.Client())
		_, err := admin.AlterTopicConfigs(o.t.Context(), []kadm.AlterConfig{{Name: "segment.ms", Value: new("1000")}}, "t")
		wantError(o.t, "alter", err, nil)
		time.Sleep(2 * time.Second)
		o.produce()
		o.stopCleanly(first)
		segments, _ := filepath.Glob(filepath.Join(first.Dir, "partitions", "*", "*.log"))
		if len(segments) != 2 || os.Remove(segments[0]) != nil {
			o.t.Fatalf("cannot remove the first of %q", segments)
		}
		o.Start(first)
		o.AwaitISR("t", 0, 1, 2, 3)
		epoch := o.Partition("t", 0).LeaderEpoch
		_, err = admin.ElectLeaders(o.t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"t": {0: {}}})
		wantError(o.t, "elect", err, nil)
		o.Await("it has led and handed over", func() bool { return o.Partition("t", 0).LeaderEpoch == epoch+2 })
		o.checkNothingIsLost()
	})
}

// Only the copy reads the second damage.
func TestASourceThatTurnsOutDamagedIsRepairedNext(t *testing.T) {
	withDamage(t, "1", func(o *outage, first, second, _ *brokerdtest.Broker) {
		o.edit(first, flip(3, inValue))
		o.edit(second, flip(1, inValue))
		o.readAt(3)
		o.awaitEqualReplicas()
	})
}

func TestARepairThatCannotEndKeepsTheLastGoodCopy(t *testing.T) {
	withDamage(t, "1", func(o *outage, first, second, third *brokerdtest.Broker) {
		o.edit(first, flip(3, inValue))
		o.edit(second, flip(1, inValue))
		o.edit(third, flip(1, inValue))
		o.readAt(3)
		time.Sleep(10 * time.Second)
		before := o.Partition("t", 0)
		o.Crash(first)
		o.Start(first)
		time.Sleep(20 * time.Second)
		if now := o.Partition("t", 0); now.LeaderEpoch != before.LeaderEpoch || len(now.ISR) != 2 {
			o.t.Errorf("the partition went from %+v to %+v", before, now)
		}
		if !o.holds(first, "stray/*/*.log", 1) || !o.holds(second, "partitions/*/*.log", 4) ||
			!o.holds(third, "partitions/*/*.log", 4) {
			o.t.Error("a good copy of a record was deleted")
		}
	})
}

func TestARepairWaitsForTheOtherReplicasAndOutlivesARestart(t *testing.T) {
	withDamage(t, "2", func(o *outage, first, second, third *brokerdtest.Broker) {
		o.stopCleanly(third)
		o.edit(first, flip(1, inValue))
		same(o.t, o.acked, consume(o.t, o.Cluster, "t", len(o.acked)))
		o.stopCleanly(first)
		o.Start(first)
		o.AwaitISR("t", 0, first.ID, second.ID)
		o.produce()
		if s := first.Status().Replicas; s.Damaged != 1 || s.Repairs != 0 {
			o.t.Errorf("%d damaged replicas and %d repairs, want 1 and 0", s.Damaged, s.Repairs)
		}
		o.Start(third)
		o.awaitEqualReplicas()
	})
}

func TestALogThatCannotBeOpenedIsCopiedAgain(t *testing.T) {
	withDamage(t, "2", func(o *outage, first, _, _ *brokerdtest.Broker) {
		client := o.Client(kgo.TransactionalID("x"))
		wantError(o.t, "begin", client.BeginTransaction(), nil)
		o.acked = append(o.acked, produce(o.t, client, "t", 5, 1)...)
		wantError(o.t, "commit", client.EndTransaction(o.t.Context(), kgo.TryCommit), nil)
		time.Sleep(time.Second)
		o.stopCleanly(first)
		topic, _ := o.Image().TopicByName("t")
		files, _ := filepath.Glob(filepath.Join(first.Dir, "partitions", topic.ID().String()+"-0", "0*"))
		for _, name := range files { // damages the marker, and all files that would spare its replay
			content, _ := os.ReadFile(name)
			content[len(content)-1] ^= 1
			wantError(o.t, "damage", os.WriteFile(name, content, 0o600), nil)
		}
		o.Start(first)
		o.Await("the repair", func() bool { return first.Status().Replicas.Repairs == 1 })
		o.checkNothingIsLost()
	})
}
