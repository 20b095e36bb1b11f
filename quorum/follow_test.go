package quorum_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// awayBroker simulates a broker that follows one node intermittently.
type awayBroker struct {
	t      *testing.T
	client *client.Client
	// Follow writes these fields. Read them only after it returns.
	img       *fsm.Image
	snapshots int
	entries   int
}

func newAwayBroker(t *testing.T, c *quorumtest.Cluster, source *quorumtest.Node) *awayBroker {
	t.Helper()
	cl, err := client.New(client.Config{Controllers: []string{source.Addr}, Dial: c.Net.Host("broker").Dial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cl.Close() })
	return &awayBroker{t: t, client: cl}
}

// reach follows until the image is at a metadata offset.
func (b *awayBroker) reach(next int64) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), 30*time.Second)
	defer cancel()
	arrived := func() {
		if b.img.NextOffset() >= next {
			cancel()
		}
	}
	_ = b.client.Follow(ctx, client.FollowConfig{
		Name: "broker 9",
		Position: func() (fsm.LineageID, int64) {
			if b.img == nil {
				return fsm.LineageID{}, 0
			}
			return b.img.Lineage().ID, b.img.NextOffset()
		},
		Snapshot: func(img *fsm.Image) error {
			b.img, b.snapshots = img, b.snapshots+1
			arrived()
			return nil
		},
		Entry: func(e *controllerv1.EntryApplied) error {
			envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
			if err != nil {
				return err
			}
			r := fsm.Follow(b.img, fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
			if r.Outcome != fsm.Applied || r.Alarm != nil {
				b.t.Errorf("entry at metadata offset %d: %v %v %v", e.GetFirstMetadataOffset(), r.Mismatch, r.Err, r.Alarm)
			}
			b.img, b.entries = r.Image, b.entries+1
			arrived()
			return nil
		},
		Beat: func(*controllerv1.Beat) {},
	})
	if b.img == nil || b.img.NextOffset() < next {
		b.t.Fatalf("the follower did not reach metadata offset %d: %v", next, b.img)
	}
}

// registerMany appends entries by registering brokers.
func registerMany(t *testing.T, c *quorumtest.Cluster, from, count int32) {
	t.Helper()
	for broker := range count {
		mustRegister(t, c, from+broker)
		synctest.Wait() // let the recorder keep up with the small feed
	}
	c.AwaitSame()
	time.Sleep(2 * time.Second) // wait for the history to be flushed
}

// A broker that has fallen behind the feed catches up from the history, without a snapshot.
func TestLaggingBrokerCatchesUpFromTheHistory(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { quorum.SmallFeed(cfg, 4) })
		registerMany(t, c, 100, 100) // make a snapshot larger than the missed entries
		source := c.Active()
		b := newAwayBroker(t, c, source)
		b.reach(source.Image().NextOffset())
		if b.snapshots != 1 {
			t.Fatalf("%d snapshots for an empty broker, want 1", b.snapshots)
		}
		b.entries = 0
		missed := source.Image().NextOffset()
		registerMany(t, c, 400, 15)
		b.reach(source.Image().NextOffset())
		if b.snapshots != 1 || int64(b.entries) != source.Image().NextOffset()-missed || b.img.Digest() != source.Image().Digest() {
			t.Errorf("%d snapshots and %d entries, digest %s; want the first snapshot, %d entries, digest %s",
				b.snapshots, b.entries, b.img.Digest(), source.Image().NextOffset()-missed, source.Image().Digest())
		}
		// Now miss so many entries that a snapshot is smaller.
		registerMany(t, c, 1000, 120)
		b.reach(source.Image().NextOffset())
		if b.snapshots != 2 || b.img.Digest() != source.Image().Digest() {
			t.Errorf("%d snapshots, digest %s, want 2 and %s", b.snapshots, b.img.Digest(), source.Image().Digest())
		}
	})
}

// The node's history lacks the entries that the broker missed.
func TestBrokerBehindAHoleIsGivenASnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			quorum.SmallFeed(cfg, 4)
			cfg.TrailingBytes = 1
			if cfg.NodeID != 103 {
				cfg.History.MaxBytes = -1 // keep the hole from being filled
			}
		})
		registerMany(t, c, 100, 100)
		source := c.Nodes[2]
		b := newAwayBroker(t, c, source)
		b.reach(source.Image().NextOffset())
		c.Isolate(source)
		c.Await("another active controller", func() bool { a := c.Active(); return a != nil && a != source })
		for broker := range int32(8) {
			mustRegister(t, c, 400+broker)
		}
		snapshotBoth(t, c, source)
		c.Heal(source)
		c.AwaitSame()
		registerMany(t, c, 500, 5)
		if len(source.HistoryLog().Holes()) != 1 {
			t.Fatalf("%v, want a hole", source.HistoryLog().Holes())
		}
		b.reach(source.Image().NextOffset())
		if b.snapshots != 2 || b.img.Digest() != source.Image().Digest() {
			t.Errorf("%d snapshots, digest %s, want 2 and %s", b.snapshots, b.img.Digest(), source.Image().Digest())
		}
	})
}
