package quorum_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// A follower with a full disk exits with code 70 at every start, and catches up once there is space. It must not report
// a failed append as a log mismatch: the leader would step back one entry each time, down to the first snapshot, and
// replication would be stuck there.
func TestFollowerComesBackAfterItsDiskWasFull(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, disks := newOnDisks(t)
		leader := c.Active()
		follower := c.Others(leader)[0]
		disks[follower.ID].Full(true)
		for restart := range int32(10) {
			mustRegister(t, c, restart)
			var stop *exit.Error
			if err := c.Ended(follower); !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
				t.Fatalf("restart %d: ended with %v, want exit code 70", restart, err)
			}
			c.Start(follower)
		}
		if err := c.Ended(follower); err == nil {
			t.Fatal("it runs on a full disk")
		}
		disks[follower.ID].Full(false)
		c.Start(follower)
		start := time.Now()
		c.Await("the follower", func() bool { return follower.Status().Ready })
		if took := time.Since(start); took > 12*time.Second { // Raft's longest pause after failures is 10 s
			t.Errorf("it was ready after %s", took)
		}
		c.AwaitSame()
	})
}

// The first leader is partitioned before it replicates its first entry. Its log then shares nothing with the new
// leader's except the initial snapshot.
func TestLogThatDiffersFromTheFirstEntryIsReplaced(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		slow := &quorum.Disk{} // the first leader is cut off while it writes
		slow.Slow(100 * time.Millisecond)
		c := quorumtest.Start(t, 3, slow.Under)
		c.Init()
		c.Await("a leader", func() bool { return leaderOf(c) != nil })
		first := leaderOf(c)
		c.Isolate(first)
		if last := c.Others(first)[0].Status().LastIndex; last != 1 {
			t.Fatalf("the first entry was sent already: the log of another node ends at %d", last)
		}
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != first })
		if last := first.Status().LastIndex; last == 1 {
			t.Fatal("the first leader wrote nothing")
		}
		c.Heal(first)
		start := time.Now()
		c.Await("the first leader", func() bool {
			select {
			case err := <-first.Done(): // it deletes the conflicting entries and must be restarted
				var stop *exit.Error
				if !errors.As(err, &stop) || stop.Code != exit.CodeBroken {
					t.Fatalf("ended with %v, want exit code 70", err)
				}
				c.Start(first)
			default:
			}
			return first.Status().Ready
		})
		if took := time.Since(start); took > 20*time.Second {
			t.Errorf("it was ready after %s", took)
		}
		c.AwaitSame()
	})
}

func leaderOf(c *quorumtest.Cluster) *quorumtest.Node {
	for _, n := range c.Running() {
		if n.Status().RaftState == "Leader" {
			return n
		}
	}
	return nil
}

// A deposed leader with uncommitted entries receives a snapshot beyond its log. It must delete the entries, or it could
// replicate them if it leads again.
func TestLogThatEndsBeforeTheSnapshotIsRemoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { cfg.TrailingBytes = 1 })
		c.AwaitSame()
		old := c.Active()
		c.Isolate(old)
		lost := old.Propose(lateEntry(t, old.Image()), 20*time.Second)
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != old && !old.Status().Active })
		c.Crash(old)
		<-lost
		c.Heal(old)
		for broker := range int32(20) {
			mustRegister(t, c, 10+broker)
		}
		for _, n := range c.Others(old) {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.Start(old)
		c.AwaitSame()
		snapshot := old.Status().SnapshotIndex
		c.Crash(old)
		err := raftstore.ReadLog(old.Dir, 0, func(e raftstore.LogEntry) error {
			if e.Index <= snapshot {
				t.Errorf("entry %d of term %d is still in the log, behind the snapshot at %d", e.Index, e.Term, snapshot)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// Raft writes its term at startup. If that write fails, the node must exit without a panic or a hang.
func TestStartOnADiskThatCannotBeWrittenEnds(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, disks := newOnDisks(t)
		n := c.Nodes[0]
		c.Crash(n)
		disks[n.ID].Fail(errors.New("no space left on device"))
		var stop *exit.Error
		err := c.TryStart(n)
		if !errors.As(err, &stop) || stop.Code != exit.CodeBroken || !strings.Contains(stop.Cause, "no space left") {
			t.Fatalf("the start ended with %v, want exit code 70 and the reason", err)
		}
		disks[n.ID].Fail(nil)
		c.Start(n)
		c.AwaitSame()
	})
}
