package quorum_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// leaveBehind creates a hole in a follower's history by partitioning it while the others write and compact their logs.
func leaveBehind(t *testing.T, c *quorumtest.Cluster) *quorumtest.Node {
	t.Helper()
	mustRegister(t, c, 1)
	c.AwaitSame()
	behind := c.Others(c.Active())[0]
	time.Sleep(2 * time.Second) // let it flush its history
	c.Isolate(behind)
	for broker := range int32(10) {
		mustRegister(t, c, 10+broker)
	}
	snapshotBoth(t, c, behind)
	return behind
}

// snapshotBoth makes all nodes but one take a snapshot and compact their logs.
func snapshotBoth(t *testing.T, c *quorumtest.Cluster, but *quorumtest.Node) {
	t.Helper()
	others := c.Others(but)
	c.Await("the others to be equal", func() bool { return others[0].Image().Digest() == others[1].Image().Digest() })
	for _, n := range others {
		if err := n.TakeSnapshot(); err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// wantWhole compares a node's history at every metadata offset with another's.
func wantWhole(t *testing.T, got, want *quorumtest.Node) {
	t.Helper()
	for next := int64(2); next <= want.Image().NextOffset(); next++ {
		there, err := want.HistoryLog().At(t.Context(), next)
		if err != nil {
			t.Fatal(err)
		}
		here, err := got.HistoryLog().At(t.Context(), next)
		if err != nil {
			t.Fatalf("%s: %v", got.Name, err)
		}
		if here.Digest() != there.Digest() {
			t.Errorf("the image before metadata offset %d: %s, want %s", next, here.Digest(), there.Digest())
		}
	}
}

// A node that caught up from a snapshot backfills the skipped entries, even across a restart.
func TestHoleOfTheHistoryIsFilledFromAPeer(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
			behind := leaveBehind(t, c)
			c.Heal(behind)
			c.AwaitSame()
			c.Await("a hole", func() bool { return len(behind.HistoryLog().Holes()) == 1 })
			if restarted {
				restart(t, c, behind)
				if len(behind.HistoryLog().Holes()) != 1 {
					t.Fatal("the hole disappeared before any backfill")
				}
			}
			c.Await("no hole", func() bool { return len(behind.HistoryLog().Holes()) == 0 })
			mustRegister(t, c, 60)
			c.AwaitSame()
			time.Sleep(2 * time.Second)
			wantWhole(t, behind, c.Active())
			restart(t, c, behind)
			c.AwaitSame()
			time.Sleep(2 * time.Second)
			wantWhole(t, behind, c.Active())
		})
	}
}

// rewrite passes each entry of a stopped node's history through keep. Returning nil drops the entry.
func rewrite(
	t *testing.T, n *quorumtest.Node,
	keep func(before *fsm.Image, e *controllerv1.EntryApplied) *controllerv1.EntryApplied,
) {
	t.Helper()
	dir := filepath.Join(n.Dir, "history")
	old, err := history.Open(history.Options{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	l, err := history.Open(history.Options{Dir: dir + ".new"})
	if err != nil {
		t.Fatal(err)
	}
	err = old.Walk(t.Context(), 0, func(before, _ *fsm.Image, e *controllerv1.EntryApplied) error {
		kept := keep(before, e)
		if kept == nil {
			return nil
		}
		if l.Image() == nil || l.Image().NextOffset() != before.NextOffset() {
			if err := l.Begin(before); err != nil {
				return err
			}
		}
		return l.Append(kept)
	})
	if err := errors.Join(err, old.Close(), l.Close(), os.RemoveAll(dir), os.Rename(dir+".new", dir)); err != nil {
		t.Fatal(err)
	}
}

// forge alters one registration in a node's history and keeps the checksums valid.
func forge(t *testing.T, n *quorumtest.Node, broker int32) {
	t.Helper()
	changed := 0
	rewrite(t, n, func(_ *fsm.Image, e *controllerv1.EntryApplied) *controllerv1.EntryApplied {
		envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range envelope.GetBatches() {
			for _, r := range b.GetRecords() {
				if b := r.GetRegisterBroker(); b != nil && b.GetBrokerId() == broker {
					b.Rack = proto.String("elsewhere")
					changed++
				}
			}
		}
		if e.Envelope, err = fsm.EncodeEnvelope(envelope); err != nil {
			t.Fatal(err)
		}
		return e
	})
	if changed == 0 {
		t.Fatalf("broker %d is not in the history of %s", broker, n.Name)
	}
}

// Each peer has only a part of the missing entries.
func TestPeersFillAHoleTogether(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.TrailingBytes = 1
			if cfg.NodeID != 103 {
				quorum.NeverFills(cfg)
			}
		})
		mustRegister(t, c, 1)
		c.AwaitSame()
		behind := c.Nodes[2]
		time.Sleep(2 * time.Second)
		from := behind.Image().NextOffset()
		c.Isolate(behind)
		c.Await("another active controller", func() bool { a := c.Active(); return a != nil && a != behind })
		for broker := range int32(20) {
			mustRegister(t, c, 10+broker)
		}
		snapshotBoth(t, c, behind)
		time.Sleep(2 * time.Second)
		c.Stop()
		for i, n := range c.Nodes[:2] {
			rewrite(t, n, func(before *fsm.Image, e *controllerv1.EntryApplied) *controllerv1.EntryApplied {
				if at := before.NextOffset() - from; at >= int64(4+8*i) && at < int64(12+4*i) {
					return nil // the first lacks 4 to 11, the second 12 to 15
				}
				return e
			})
		}
		c.Heal(behind)
		for _, n := range c.Nodes {
			c.Start(n)
		}
		c.AwaitSame()
		for i, n := range c.Nodes[:2] {
			if holes := n.HistoryLog().Holes(); len(holes) != 1 {
				t.Fatalf("node %d has holes %v", i, holes)
			}
		}
		c.Await("a hole, and then none", func() bool {
			spans := behind.HistoryLog().Spans()
			return len(spans) > 1 && len(behind.HistoryLog().Holes()) == 0
		})
		for next := from; next <= from+20; next++ {
			if _, err := behind.HistoryLog().At(t.Context(), next); err != nil {
				t.Error(err)
			}
		}
	})
}

// Forged entries are rejected. The hole stays, with a reason, until a correct peer is available.
func TestFalseEntriesAreRefused(t *testing.T) {
	t.Parallel()
	// A forged entry is caught by the next entry's digest or, if it is the last, by the final check.
	for _, broker := range []int32{15, 19} {
		bubble(t, func(t *testing.T) {
			c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
			behind := leaveBehind(t, c)
			time.Sleep(2 * time.Second)
			liar, honest := c.Others(behind)[0], c.Others(behind)[1]
			c.Stop()
			forge(t, liar, broker)
			c.Heal(behind)
			c.Start(liar)
			c.Start(behind)
			c.AwaitSame()
			c.Await("a refusal", func() bool {
				holes := behind.HistoryLog().Holes()
				return len(holes) == 1 && strings.Contains(behind.HoleReason(holes[0]), history.ErrMismatch.Error())
			})
			c.Start(honest)
			c.Await("no hole", func() bool { return len(behind.HistoryLog().Holes()) == 0 })
			c.AwaitSame()
			time.Sleep(2 * time.Second)
			wantWhole(t, behind, honest)
		})
	}
}

// A read detects the damage, and backfill repairs it.
func TestDamagedHistoryHeals(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.History.MaxBytes = 24_000 })
		for broker := range int32(40) {
			mustRegister(t, c, 1+broker)
			time.Sleep(300 * time.Millisecond) // one block per entry, to get several files
		}
		n := c.Active()
		files, err := filepath.Glob(filepath.Join(n.Dir, "history", "*.history"))
		if err != nil || len(files) < 2 || len(n.HistoryLog().Holes()) > 0 {
			t.Fatalf("%d files, %v", len(files), err)
		}
		whole, err := os.ReadFile(files[0])
		if err != nil {
			t.Fatal(err)
		}
		whole[len(whole)-9] ^= 1
		if err := os.WriteFile(files[0], whole, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := n.HistoryLog().Walk(t.Context(), 0,
			func(_, _ *fsm.Image, _ *controllerv1.EntryApplied) error { return nil }); err != nil {
			t.Error(err)
		}
		if len(n.HistoryLog().Holes()) != 1 {
			t.Errorf("holes %v, want one", n.HistoryLog().Holes())
		}
		c.Await("no hole", func() bool { return len(n.HistoryLog().Holes()) == 0 })
		wantWhole(t, n, c.Others(n)[0])
	})
}

// TestUnfillableHoleIsReported: no peer keeps a history.
func TestUnfillableHoleIsReported(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			cfg.TrailingBytes = 1
			if cfg.NodeID != 103 {
				cfg.History.MaxBytes = -1
			}
		})
		mustRegister(t, c, 1)
		c.AwaitSame()
		behind := c.Nodes[2]
		time.Sleep(2 * time.Second)
		c.Isolate(behind)
		c.Await("another active controller", func() bool { a := c.Active(); return a != nil && a != behind })
		for broker := range int32(3) {
			mustRegister(t, c, 10+broker)
		}
		snapshotBoth(t, c, behind)
		c.Heal(behind)
		c.AwaitSame()
		c.Await("a reason", func() bool {
			holes := behind.HistoryLog().Holes()
			return len(holes) == 1 && strings.Contains(behind.HoleReason(holes[0]), "no other node has the entries")
		})
		hole := behind.HistoryLog().Holes()[0]
		if got := behind.HoleReason(hole); !strings.Contains(got, "node 101: node 101 keeps no history") {
			t.Errorf("%q", got)
		}
		wantHoleReported(t, c, behind, hole)
	})
}

// wantHoleReported checks that a history query returns the events around the hole and reports the gap.
func wantHoleReported(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node, hole history.Hole) {
	t.Helper()
	cl, err := client.New(client.Config{Controllers: []string{n.Addr}, Dial: c.Net.Host("tool").Dial})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ask := func(req *quorumv1.HistoryRequest) (events, gaps int, end *quorumv1.HistoryEnd) {
		t.Helper()
		last := int64(0)
		end, err := cl.History(t.Context(), n.Addr, req, func(part *quorumv1.HistoryResponse) error {
			if g := part.GetGap(); g != nil {
				gaps++
				if g.GetFrom() < last || g.GetNext() > hole.Next || !strings.Contains(g.GetReason(), "keeps no history") {
					t.Errorf("gap %v, want one within %s", g, hole)
				}
				last = g.GetNext()
				return nil
			}
			events++
			if at := part.GetEvent().GetMetadataOffset(); at < last || at >= hole.From && at < hole.Next {
				t.Errorf("an event at metadata offset %d behind %d, hole %s", at, last, hole)
			}
			last = part.GetEvent().GetMetadataOffset()
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return events, gaps, end
	}
	newest := n.Image().AppliedOffset()
	if events, gaps, end := ask(&quorumv1.HistoryRequest{}); events == 0 || gaps != 1 ||
		!end.GetKnown() || end.GetNextMetadataOffset() != newest+1 || end.GetFromMetadataOffset() != 1 {
		t.Errorf("all: %d events, %d gaps, %v", events, gaps, end)
	}
	if events, gaps, end := ask(&quorumv1.HistoryRequest{
		From: asOfOffset(hole.From), Until: asOfOffset(hole.Next - 1),
	}); events != 0 || gaps != 1 || !end.GetKnown() {
		t.Errorf("the hole: %d events, %d gaps, %v", events, gaps, end)
	}
	if _, gaps, _ := ask(&quorumv1.HistoryRequest{Until: asOfOffset(hole.From - 1)}); gaps != 0 {
		t.Errorf("before the hole: %d gaps", gaps)
	}
	// broker 11 registered inside the hole and exists after it
	for broker, known := range map[int32]bool{1: true, 11: true, 999: false} {
		if _, _, end := ask(&quorumv1.HistoryRequest{BrokerId: &broker}); end.GetKnown() != known {
			t.Errorf("broker %d: known %t, want %t", broker, end.GetKnown(), known)
		}
	}
	long := &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: 1}}
	if events, _, _ := ask(&quorumv1.HistoryRequest{From: long, BrokerIds: []int32{1, 2}, Registrations: true}); events != 1 {
		t.Errorf("%d registrations of brokers 1 and 2, want 1", events)
	}
	wantImagesAround(t, cl, n, hole)
}

// wantImagesAround checks that past images can be read everywhere but in the hole.
func wantImagesAround(t *testing.T, cl *client.Client, n *quorumtest.Node, hole history.Hole) {
	t.Helper()
	newest := n.Image().AppliedOffset()
	for offset, want := range map[int64]string{
		newest + 1: "does not exist yet: the newest is", hole.From: "is not in the history, which has metadata offsets 0 to",
	} {
		_, err := cl.ImageAsOf(t.Context(), n.Addr, asOfOffset(offset))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("as of %d: %v, want %q", offset, err, want)
		}
	}
	for _, offset := range []int64{0, hole.From - 1, hole.Next - 1, newest} {
		if img, err := cl.ImageAsOf(t.Context(), n.Addr, asOfOffset(offset)); err != nil || img.AppliedOffset() != offset {
			t.Errorf("as of %d: %v", offset, err)
		}
	}
}

func asOfOffset(offset int64) *quorumv1.AsOf {
	return &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}}
}
