package quorum_test

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// register makes a small metadata change by registering a broker.
func register(ctx context.Context, loop *active.Loop, broker int32) error {
	_, _, err := active.Do(ctx, loop, controller.RegisterBroker,
		registration(broker), &metadatav1.Cause{Principal: "test"}, idOf(3, broker))
	return err
}

// idOf derives a UUID from a broker id.
func idOf(kind byte, broker int32) (u fsm.UUID) {
	u[0] = kind
	binary.BigEndian.PutUint32(u[1:], uint32(broker))
	return u
}

func mustRegister(t *testing.T, c *quorumtest.Cluster, broker int32) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := register(ctx, c.Active().Loop(), broker); err != nil {
		t.Fatalf("register broker %d: %v", broker, err)
	}
}

func hasBroker(n *quorumtest.Node, broker int32) bool {
	_, ok := n.Image().Broker(broker)
	return ok
}

func bubble(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	synctest.Test(t, f)
}

func TestThreeNodesElectClaimAndCommit(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		c.AwaitSame()
		for _, n := range c.Nodes {
			if !hasBroker(n, 1) {
				t.Errorf("%s has no broker 1", n.Name)
			}
		}
	})
}

// A partitioned leader's decision never takes effect, and its caller gets an error (I4, I21).
func TestDeposedLeadersDecisionIsInvisible(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		old := c.Active()
		c.Isolate(old)
		lost, loop := make(chan error, 1), old.Loop()
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			defer cancel()
			lost <- register(ctx, loop, 7)
		}()
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != old && !old.Status().Active })
		mustRegister(t, c, 1)
		c.Heal(old)
		c.AwaitSame()
		if err := <-lost; err == nil {
			t.Error("a request to the partitioned leader succeeded")
		}
		for _, n := range c.Nodes {
			if hasBroker(n, 7) || !hasBroker(n, 1) {
				t.Errorf("%s: broker 7 %t, broker 1 %t", n.Name, hasBroker(n, 7), hasBroker(n, 1))
			}
		}
	})
}

// An entry from an old claim changes nothing if it is committed under a new one (I2, I21).
func TestLateProposalOfAnOldClaimIsDropped(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		old := c.Active()
		late := lateEntry(t, old.Image())
		c.Isolate(old)
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != old })
		c.Heal(old)
		c.AwaitSame()

		answer := <-c.Active().Propose(late, 5*time.Second)
		if answer.Err != nil || answer.Result.Outcome != fsm.Dropped {
			t.Fatalf("answer %+v, want dropped", answer)
		}
		c.Await("all have dropped it", func() bool {
			for _, n := range c.Nodes {
				if n.Dropped() == 0 {
					return false
				}
			}
			return true
		})
		mustRegister(t, c, 2)
		c.AwaitSame()
		if hasBroker(c.Active(), 7) {
			t.Error("the late entry took effect")
		}
	})
}

// lateEntry returns an entry that registers broker 7 on top of the given image.
func lateEntry(t *testing.T, img *fsm.Image) []byte {
	t.Helper()
	epoch, claim, next := img.ControllerEpoch(), img.ClaimOffset(), img.NextOffset()
	entry, err := fsm.EncodeEnvelope(&metadatav1.Envelope{
		Format: 1, ClusterId: img.ClusterID(),
		Lineage:         &metadatav1.LineageID{Number: img.Lineage().ID.Number, Uuid: img.Lineage().ID.UUID.Bytes()},
		ControllerEpoch: &epoch, ClaimOffset: &claim, FirstMetadataOffset: &next,
		Batches: []*metadatav1.Batch{{
			RequestId: fsm.UUID{9}.Bytes(),
			Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
				BrokerId: 7, BrokerEpoch: next, IncarnationId: fsm.UUID{1, 7}.Bytes(), Fenced: true,
				Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
				Directories: [][]byte{fsm.UUID{2, 7}.Bytes()},
			}}}},
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return entry
}

func restart(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node) {
	t.Helper()
	c.Crash(n)
	c.Start(n)
}

func TestRestartedFollowerCatchesUp(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		n := c.Others(c.Active())[0]
		c.Crash(n)
		mustRegister(t, c, 2)
		c.Start(n)
		c.AwaitSame()
		if !hasBroker(n, 1) || !hasBroker(n, 2) {
			t.Error("the restarted node lacks a broker")
		}
	})
}

// TestCrashedLeaderIsReplaced kills each leader in turn and starts it again.
func TestCrashedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		for i := range int32(6) {
			leader := c.Active()
			c.Crash(leader)
			c.Await("another claim", func() bool { return c.Active() != nil })
			mustRegister(t, c, i)
			c.Start(leader)
			c.AwaitSame()
		}
	})
}

// A restart of all nodes keeps the metadata and raises the controller epoch.
func TestWholeQuorumRestarts(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		c.AwaitSame()
		epoch := c.Active().Image().ControllerEpoch()
		c.Stop()
		for _, n := range c.Nodes {
			c.Start(n)
		}
		c.AwaitSame()
		if got := c.Active().Image().ControllerEpoch(); got <= epoch {
			t.Errorf("controller epoch %d after the restart, want more than %d (I6)", got, epoch)
		}
		if !hasBroker(c.Nodes[0], 1) {
			t.Error("broker 1 is gone")
		}
	})
}

// TestTerminatedLeaderHandsOver: on SIGTERM a leader gives leadership to a peer, faster than an election.
func TestTerminatedLeaderHandsOver(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		leader := c.Active()
		start := time.Now()
		if err := c.Terminate(leader); err != nil {
			t.Fatal(err)
		}
		c.Await("another claim", func() bool { return c.Active() != nil })
		if took := time.Since(start); took > 400*time.Millisecond {
			t.Errorf("a hand-over took %s; an election alone takes 500 ms", took)
		}
	})
}

func TestTerminatedSingleVoterEndsAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		start := time.Now()
		if err := c.Terminate(c.Nodes[0]); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took > time.Second {
			t.Errorf("it took %s", took)
		}
		c.Start(c.Nodes[0])
		c.Await("a claim", func() bool { return c.Active() != nil })
	})
}

// After a failed write the node writes nothing more and exits with code 70.
func TestFailedWriteStopsTheNode(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		disks := map[int32]*quorum.Disk{}
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			disks[cfg.NodeID] = &quorum.Disk{}
			disks[cfg.NodeID].Under(cfg)
		})
		leader := c.Active()
		c.AwaitSame()
		disks[leader.ID].Fail(errors.New("no space left on device"))
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		if err := register(ctx, leader.Loop(), 1); err == nil {
			t.Error("a request succeeded although its write failed")
		}
		var stop *exit.Error
		if err := c.Ended(leader); !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
			t.Fatalf("ended with %v, want exit code 70", err)
		}
		c.Await("another claim", func() bool { return c.Active() != nil })
		c.Start(leader)
		mustRegister(t, c, 2)
		c.AwaitSame()
	})
}

// A poison entry passes the guard but cannot be applied (I3).
func TestPoisonEntryEndsTheLeaderAndFreezesAFollower(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		c.AwaitSame()
		leader := c.Active()
		img := leader.Image()
		epoch, claim, next := img.ControllerEpoch(), img.ClaimOffset(), img.NextOffset()
		poison, err := fsm.EncodeEnvelope(&metadatav1.Envelope{
			Format: 1, ClusterId: img.ClusterID(),
			Lineage:         &metadatav1.LineageID{Number: img.Lineage().ID.Number, Uuid: img.Lineage().ID.UUID.Bytes()},
			ControllerEpoch: &epoch, ClaimOffset: &claim, FirstMetadataOffset: &next,
			Batches: []*metadatav1.Batch{{RequestId: idOf(9, 9).Bytes(), Records: []*metadatav1.Record{{
				Kind: &metadatav1.Record_RemoveTopic{RemoveTopic: &metadatav1.RemoveTopic{TopicId: idOf(8, 8).Bytes()}},
			}}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		others := c.Others(leader)
		if a := <-leader.Propose(poison, 5*time.Second); a.Err == nil && a.Result.Outcome != fsm.Broken {
			t.Fatalf("%+v", a)
		}
		var stop *exit.Error
		if err := c.Ended(leader); !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
			t.Errorf("the leader ended with %v, want exit code 70", err)
		}
		var nodes []*quorum.Node
		for _, n := range others {
			nodes = append(nodes, n.Node)
		}
		c.Await("a frozen follower", func() bool {
			return slices.ContainsFunc(nodes, func(n *quorum.Node) bool { s := n.Status(); return s.Frozen != "" && !s.Ready })
		})
		for _, n := range nodes {
			if got := n.Image().NextOffset(); got != next {
				t.Errorf("an image advanced to %d", got)
			}
		}
		frozenNodesSaveNothing(t, c, others)
		diskIsReadUpTo(t, leader.Dir, img)
	})
}

// A deposed leader has uncommitted entries, and the others have compacted their logs past the point of divergence. Raft
// alone would never converge after sending the snapshot.
func TestLogThatDisagreesWithTheSnapshotIsRemoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		history := c.Watch()
		mustRegister(t, c, 1)
		c.AwaitSame()
		old := c.Active()
		c.Isolate(old)
		late := lateEntry(t, old.Image())
		var answers []<-chan active.Answer
		for range 30 {
			answers = append(answers, old.Propose(late, 20*time.Second))
		}
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != old && !old.Status().Active })
		// Messages already in flight would arrive after the partition heals and truncate the log before the snapshot
		// does.
		c.Crash(old)
		c.Heal(old)
		for broker := range int32(10) {
			mustRegister(t, c, 10+broker)
		}
		for _, n := range c.Others(old) {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		// The leader still holds a failed append for its retry, which would truncate the log too. A restart drops it.
		leader := c.Active()
		c.Crash(leader)
		c.Start(leader)
		c.Await("a controller", func() bool { return c.Active() != nil })
		c.Start(old)
		var stop *exit.Error
		if err := c.Ended(old); !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
			t.Fatalf("ended with %v, want exit code 70", err)
		}
		for _, a := range answers {
			<-a
		}
		c.Start(old)
		mustRegister(t, c, 40)
		c.CheckHistory(history)
		if hasBroker(old, 7) {
			t.Error("an entry that was never committed took effect")
		}
	})
}

// A directory restored from an old backup lacks committed entries. Its vote could elect a leader without them.
func TestNodeThatLostWhatItAcknowledgedIsKeptOut(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		mustRegister(t, c, 1)
		c.AwaitSame()
		leader := c.Active()
		old := c.Others(leader)[0]
		c.Crash(old)
		backup := filepath.Join(t.TempDir(), "backup")
		if err := os.CopyFS(backup, os.DirFS(old.Dir)); err != nil {
			t.Fatal(err)
		}
		c.Start(old)
		for broker := range int32(10) {
			mustRegister(t, c, 10+broker)
		}
		c.AwaitSame()
		if c.Active() != leader {
			t.Skip("the leader that tracked the acknowledgements has lost leadership")
		}
		c.Crash(old)
		if err := errors.Join(os.RemoveAll(old.Dir), os.CopyFS(old.Dir, os.DirFS(backup))); err != nil {
			t.Fatal(err)
		}
		c.Start(old)
		c.Await("the refusal", func() bool { return strings.Contains(old.Status().NotReady, "skiff quorum rejoin") })
		if hasBroker(old, 15) || c.Active() != leader {
			t.Errorf("the node was admitted (%t) or disturbed the leader (%t)", hasBroker(old, 15), c.Active() != leader)
		}
		c.Await("a controller", func() bool { return c.Active() != nil })
	})
}

// hashicorp/raft would panic here. The node must instead exit with code 70 and a one-line cause.
func TestTermThatCannotBeWrittenEndsTheNode(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		disks := map[int32]*quorum.Disk{}
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			disks[cfg.NodeID] = &quorum.Disk{}
			disks[cfg.NodeID].Under(cfg)
		})
		c.AwaitSame()
		leader := c.Active()
		followers := c.Others(leader)
		for _, n := range followers {
			disks[n.ID].Fail(errors.New("no space left on device"))
		}
		c.Crash(leader)
		ended := 0
		for _, n := range followers {
			select {
			case err := <-n.Done():
				var stop *exit.Error
				if !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
					t.Errorf("%s ended with %v, want exit code 70", n.Name, err)
				}
				ended++
			case <-time.After(10 * time.Second):
			}
		}
		if ended == 0 {
			t.Error("no node exited although none can write its term")
		}
	})
}
