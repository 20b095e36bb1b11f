package brokerdtest_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// onlyTail waits for the broker's tail, and returns it with the values of its records.
func onlyTail(t *testing.T, c *brokerdtest.Cluster, b *brokerdtest.Broker) (tail stray.Tail, values []string) {
	t.Helper()
	var tails []stray.Tail
	var err error
	c.Await("a tail", func() bool {
		tails, err = stray.ListTails(vfs.OSFS{}, filepath.Join(b.Dir, stray.Dir))
		return len(tails) > 0 || err != nil
	})
	if err != nil || len(tails) != 1 {
		t.Fatalf("tails %+v: %v", tails, err)
	}
	tail, err = stray.ReadTail(vfs.OSFS{}, tails[0].Path, func(batch []byte) error {
		return recordbatch.Iterate(batch, 1<<20, func(r recordbatch.Record) bool { values = append(values, string(r.Value)); return true })
	})
	if err != nil {
		t.Fatal(err)
	}
	return tail, values
}

func awaitGivenUp(c *brokerdtest.Cluster, b *brokerdtest.Broker, n int) {
	c.Await("the broker to report the tails", func() bool { return b.Status().Replicas.GivenUp == n })
}

// The replica with the records never checkpoints its high watermark, and misses the unclean election and a clean one.
func TestRecordsThatAnElectionGaveUpAreKeptAndReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) {
			if cfg.NodeID == 1 {
				cfg.CheckpointInterval = time.Hour
			}
		})
		c.CreateTopic("t", 1, 3, map[string]*string{"unclean.leader.election.enable": new("true")})
		long, client := c.Brokers[0], c.Client()
		produce(t, client, "t", 0, 3)
		c.Crash(c.Brokers[1])
		c.Crash(c.Brokers[2])
		c.AwaitISR("t", 0, long.ID)
		want := produce(t, client, "t", 3, 4)
		c.Crash(long)
		c.Start(c.Brokers[1])
		c.Start(c.Brokers[2])
		c.AwaitISR("t", 0, 2, 3)
		unclean := c.Partition("t", 0).UncleanEpoch
		c.Crash(c.Leader("t", 0))
		produce(t, c.Client(), "t", 10, 9)
		c.Start(long)
		tail, got := onlyTail(t, c, long)
		if same(t, want, got); !tail.GivenUp || tail.First != 3 || tail.Last != 6 || tail.LeaderEpoch != unclean {
			t.Fatalf("got %+v, want offsets 3 to 6, given up in leader epoch %d", tail, unclean)
		}
		awaitGivenUp(c, long, 1)
		c.Crash(long)
		c.Start(long)
		awaitGivenUp(c, long, 1)
	})
}

func TestAnOrdinaryFailoverGivesUpNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 3, nil)
		leader, client := c.Leader("t", 0), c.Client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
		produce(t, c.Client(), "t", 0, 3)
		c.Isolate(leader)
		want := produce(t, client, "t", 3, 2)
		c.Crash(leader)
		c.Await("another leader", func() bool { return c.Leader("t", 0) != leader })
		c.Heal(leader)
		c.Start(leader)
		c.AwaitISR("t", 0, 1, 2, 3)
		time.Sleep(10 * time.Second)
		tail, got := onlyTail(t, c, leader)
		if same(t, want, got); tail.GivenUp || leader.Status().Replicas.GivenUp != 0 {
			t.Fatalf("reported as given up: %+v", tail)
		}
	})
}

// No replica has the records any more, but the leader's checkpoint shows that they were committed.
func TestRecordsThatAllReplicasLostAreReportedUntilThePurge(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		boot := "first boot"
		c := brokerdtest.New(t, 1, 2, func(cfg *brokerd.Config) { cfg.BootID = boot })
		c.CreateTopic("t", 1, 2, nil)
		produce(t, c.Client(), "t", 0, 5)
		time.Sleep(10 * time.Second)
		for _, b := range c.Brokers {
			c.Crash(b)
			segments, err := filepath.Glob(filepath.Join(b.Dir, stray.PartitionsDir, "*", "*.log"))
			if err != nil || len(segments) != 1 || os.Truncate(segments[0], 0) != nil {
				t.Fatalf("cannot empty the segments %q: %v", segments, err)
			}
		}
		boot = "second boot"
		for _, b := range c.Brokers {
			c.Start(b)
		}
		c.AwaitReady()
		c.AwaitISR("t", 0, 1, 2)
		leader := c.Leader("t", 0)
		tail, _ := onlyTail(t, c, leader)
		if !tail.GivenUp || tail.First != 0 || tail.Last != 4 || tail.Bytes != 0 {
			t.Fatalf("got %+v, want offsets 0 to 4 without records", tail)
		}
		awaitGivenUp(c, leader, 1)
		if err := os.Remove(tail.Path); err != nil {
			t.Fatal(err)
		}
		awaitGivenUp(c, leader, 0)
	})
}
