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
			r := fsm.Follow(b.img,
				fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: e.GetFirstMetadataOffset()})
			if r.Outcome != fsm.Applied || r.Alarm != nil {
				b.t.Errorf("entry at metadata offset %d: %v %v %v", e.GetFirstMetadataOffset(), r.Mismatch, r.Err, r.Alarm)
			}
			b.img = r.Image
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

func TestABrokerBehindTheFeedGetsASnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { quorum.SmallFeed(cfg, 4) })
		source := c.Active()
		b := newAwayBroker(t, c, source)
		for i, step := range []struct{ missed, snapshots int }{{10, 1}, {2, 1}, {15, 2}} {
			registerMany(t, c, int32(100*(i+1)), int32(step.missed))
			b.reach(source.Image().NextOffset())
			if b.snapshots != step.snapshots || b.img.Digest() != source.Image().Digest() {
				t.Errorf("after %d missed entries: %d snapshots, digest %s; want %d and %s",
					step.missed, b.snapshots, b.img.Digest(), step.snapshots, source.Image().Digest())
			}
		}
	})
}
