package brokerdtest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
)

// compacted writes to a compacted topic and tracks the expected last value of each key.
type compacted struct {
	t       *testing.T
	c       *brokerdtest.Cluster
	client  *kgo.Client
	last    map[string]string
	written int
	end     int64
}

// write produces several versions of some keys, with pauses in between, and tombstones for the deleted keys.
func (w *compacted) write(versions int, deleted ...string) {
	w.t.Helper()
	put := func(key string, value []byte) {
		w.t.Helper()
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
		defer cancel()
		r, err := w.client.ProduceSync(ctx, &kgo.Record{Topic: "t", Key: []byte(key), Value: value}).First()
		if err != nil {
			w.t.Fatalf("produce %s: %v", key, err)
		}
		w.written, w.end = w.written+1, r.Offset+1
	}
	for _, key := range deleted {
		put(key, nil)
		delete(w.last, key)
	}
	for version := range versions {
		for i := range 5 {
			key, value := fmt.Sprint("key ", i), fmt.Sprint(w.written, "/", version)
			put(key, []byte(value))
			w.last[key] = value
		}
		time.Sleep(time.Second)
	}
}

// check reads the topic from its beginning and compares the last value of each key.
// It returns how many records there were.
func (w *compacted) check(when string) int {
	w.t.Helper()
	client := w.c.Client(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	got, records := map[string]string{}, 0
	for next := int64(0); next < w.end; {
		fetches := client.PollFetches(ctx)
		if err := ctx.Err(); err != nil {
			w.t.Fatalf("%s: read up to %d of %d: %v\n%s", when, next, w.end, err, w.c.Describe())
		}
		fetches.EachRecord(func(r *kgo.Record) {
			records, next = records+1, r.Offset+1
			if got[string(r.Key)] = string(r.Value); r.Value == nil {
				delete(got, string(r.Key))
			}
		})
	}
	if !maps.Equal(got, w.last) {
		w.t.Errorf("%s: the last values are %v, want %v", when, got, w.last)
	}
	return records
}

// cleanings returns how often a broker has compacted a log.
func cleanings(b *brokerdtest.Broker) int64 { return b.Status().Replicas.Cleanings }

// One replica is down while the others compact. Deleted keys must not reappear when it becomes the leader.
func TestACompactedTopicKeepsTheLastValueOfEachKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		set := func(s string) *string { return &s }
		c.CreateTopic("t", 1, 3, map[string]*string{
			"cleanup.policy": set("compact"), "segment.ms": set("3000"),
			"min.cleanable.dirty.ratio": set("0.1"), "delete.retention.ms": set("1000"),
		})
		w := &compacted{t: t, c: c, client: c.Client(kgo.ProducerBatchCompression(kgo.ZstdCompression())), last: map[string]string{}}
		err := w.client.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("no key")}).FirstErr()
		if !errors.Is(err, kerr.InvalidRecord) {
			t.Fatalf("a record without a key: %v", err)
		}
		w.write(5)
		c.AwaitSame()
		leader := c.Leader("t", 0)
		var away, other *brokerdtest.Broker
		for _, b := range c.Brokers {
			if b != leader {
				away, other = b, away
			}
		}
		before := cleanings(leader)
		c.Crash(away)
		w.write(10, "key 0")
		w.last["key 3"], w.last["key 4"] = "", "" // deleted next, and not written again
		w.write(0, "key 3", "key 4")
		for range 3 {
			// Each round seals the previous segment, so that the cleaner processes the tombstones again.
			time.Sleep(20 * time.Second)
			w.write(0, "unused")
		}
		if n := cleanings(leader); n < before+3 || cleanings(other) < 3 {
			t.Fatalf("the leader compacted %d times after %d, a follower %d times", n, before, cleanings(other))
		}
		if n := w.check("compacted"); n > w.written/2 {
			t.Errorf("%d of %d records are left", n, w.written)
		}
		c.Start(away)
		c.AwaitISR("t", 0, 1, 2, 3)
		c.Crash(leader)
		c.Crash(other)
		c.Start(leader)
		c.Await("the one that was away to lead", func() bool { return c.Partition("t", 0).Leader == away.ID })
		w.check("led by the one that was away")
	})
}

func TestMaxCompactionLagHoldsOnAnIdlePartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 2, map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("10000")})
		w := &compacted{t: t, c: c, client: c.Client(), last: map[string]string{}}
		for range 2 {
			w.write(2)
			w.write(0, "key 0")
			time.Sleep(30 * time.Second)
			leader := c.Leader("t", 0)
			before := w.check("idle")
			c.Crash(leader)
			c.Start(leader)
			c.AwaitISR("t", 0, 1, 2)
			if after := w.check("after a crash"); before != 5 || after != 5 {
				t.Errorf("%d records are left, and %d after a crash of the leader; want 4 values and a tombstone", before, after)
			}
		}
	})
}

// One group commits repeatedly and another is deleted. After compaction, the next coordinator must load the last commit
// of the first group and nothing of the second.
func TestCommittedOffsetsSurviveTheirCompaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) { cfg.OffsetsTopic.Partitions = 1 })
		c.CreateTopic("t", 1, 3, nil)
		admin := kadm.NewClient(c.Client())
		commit := func(group string, offset int64) {
			t.Helper()
			offsets := kadm.Offsets{}
			offsets.AddOffset("t", 0, offset, -1)
			if err := admin.CommitAllOffsets(t.Context(), group, offsets); err != nil {
				t.Fatalf("commit %d of %s: %v", offset, group, err)
			}
		}
		commit("gone", 1)
		age, ratio := "1000", "0.1"
		if _, err := admin.AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
			{Op: kadm.SetConfig, Name: "segment.ms", Value: &age}, {Op: kadm.SetConfig, Name: "min.cleanable.dirty.ratio", Value: &ratio},
		}, fsm.OffsetsTopic); err != nil {
			t.Fatal(err)
		}
		for i := range int64(60) {
			commit("busy", i)
			time.Sleep(time.Second)
			if i == 20 {
				if _, err := admin.DeleteGroup(t.Context(), "gone"); err != nil {
					t.Fatal(err)
				}
			}
		}
		coordinator := c.Leader(fsm.OffsetsTopic, 0)
		for _, b := range c.Brokers {
			if cleanings(b) == 0 {
				t.Errorf("broker %d never compacted the offsets", b.ID)
			}
		}
		c.Crash(coordinator)
		c.Await("another coordinator", func() bool {
			p := c.Partition(fsm.OffsetsTopic, 0)
			return p.Leader >= 0 && p.Leader != coordinator.ID
		})
		c.AwaitSame() // all brokers must know the new coordinator
		admin = kadm.NewClient(c.Client(kgo.SeedBrokers(c.Leader(fsm.OffsetsTopic, 0).Name + ":9092")))
		for group, want := range map[string]int64{"busy": 59, "gone": -1} {
			offsets, err := admin.FetchOffsets(t.Context(), group)
			if err != nil {
				t.Fatal(err)
			}
			if got, ok := offsets.Lookup("t", 0); ok != (want >= 0) || ok && got.At != want {
				t.Errorf("%s: committed %+v, want %d", group, got, want)
			}
		}
	})
}
