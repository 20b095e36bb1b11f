package quorum_test

import (
	"strings"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// requestTransfer does what `skiff quorum transfer --to` does.
func requestTransfer(t *testing.T, c *quorumtest.Cluster, leader *quorumtest.Node, to int32) error {
	t.Helper()
	conn := c.Conn("tool", leader.Addr)
	defer conn.Close()
	_, err := quorumv1.NewQuorumServiceClient(conn).TransferLeadership(t.Context(),
		&quorumv1.TransferLeadershipRequest{NodeId: to})
	return err
}

// mustWriteWithin fails the test if a metadata write takes longer than limit in the bubble's virtual time.
func mustWriteWithin(t *testing.T, c *quorumtest.Cluster, broker int32, limit time.Duration) {
	t.Helper()
	start := time.Now()
	c.Await("an active controller", func() bool { return c.Active() != nil })
	mustRegister(t, c, broker)
	if took := time.Since(start); took > limit {
		t.Errorf("a write took %s, want at most %s", took, limit)
	}
}

// mustRefuseTransfer checks that a transfer is refused within a second, and that no write waits for it. The dry run
// must give the same reason.
func mustRefuseTransfer(t *testing.T, c *quorumtest.Cluster, leader *quorumtest.Node, to int32, want string) {
	t.Helper()
	result := make(chan error, 1)
	go func() { result <- requestTransfer(t, c, leader, to) }()
	for broker := range int32(10) {
		time.Sleep(100 * time.Millisecond)
		mustWriteWithin(t, c, broker, 10*time.Millisecond)
	}
	if len(result) == 0 {
		t.Error("the transfer was not rejected within a second")
	}
	if err := <-result; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("transfer: %v, want an error with %q", err, want)
	}
	tool := c.Client()
	defer tool.Close()
	if _, err := tool.CheckTransfer(t.Context(), leader.Addr, to); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("dry run: %v, want an error with %q", err, want)
	}
}

func TestTransferToAnUnreachableNodeDelaysNoWrite(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*quorumtest.Cluster, *quorumtest.Node){
		"dead": (*quorumtest.Cluster).Crash, "cut off": (*quorumtest.Cluster).Isolate,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := quorumtest.New(t, 3, nil)
				leader := c.Active()
				target := c.Others(leader)[1]
				fail(c, target)
				mustRegister(t, c, 100)
				time.Sleep(30 * time.Second)
				mustRefuseTransfer(t, c, leader, target.ID, "does not respond")
			})
		})
	}
}

// The target's disk hangs, so it responds to heartbeats but stores no entries.
func TestTransferToANodeThatIsBehindDelaysNoWrite(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, disks := newOnDisks(t)
		awaitRegistered(c)
		c.AwaitSame()
		leader := c.Active()
		target := c.Others(leader)[0]
		release := disks[target.ID].Hang()
		defer release()
		mustRegister(t, c, 100)
		mustRefuseTransfer(t, c, leader, target.ID, "has not caught up")
	})
}

func TestTransferToALearnerIsRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		leader, learner := c.Active(), c.Add(104)
		c.Net.Cut(c.Others(leader)[0].Name, learner.Name) // the learner catches up, but is not promoted
		err := startChange(t, c, changeOf(addVoter, learner))()
		if err == nil || !strings.Contains(err.Error(), "cannot reach node") {
			t.Fatalf("add: %v, want a timeout that names the connection", err)
		}
		mustRefuseTransfer(t, c, leader, learner.ID, "not a voter")
	})
}

// A frozen node stores entries and responds like a healthy one, but it cannot act as the controller.
func TestTransferNeverChoosesAFrozenNode(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		leader := c.Active()
		frozen, healthy := c.Others(leader)[0], c.Others(leader)[1]
		frozen.Freeze()
		mustRefuseTransfer(t, c, leader, frozen.ID, "cannot lead")

		c.Net.Delay(healthy.Name, leader.Name, 10*time.Millisecond) // the frozen node responds first
		term := leader.Status().Term
		if err := c.Terminate(leader); err != nil {
			t.Fatal(err)
		}
		c.Await("the healthy voter to lead", func() bool { return c.Active() == healthy })
		if elections := healthy.Status().Term - term; elections != 1 {
			t.Errorf("the hand-over took %d elections, want 1", elections)
		}
		if err := requestTransfer(t, c, healthy, -1); err == nil || !strings.Contains(err.Error(), "cannot lead") {
			t.Errorf("got %v, want a refusal that names the frozen node", err)
		}
	})
}

// In an idle quorum a voter that has just died has as many entries as a live one, so Raft's own choice may be the dead
// one.
func TestTransferWithoutATargetSkipsADeadVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		c.AwaitSame()
		leader := c.Active()
		dead, alive := c.Others(leader)[0], c.Others(leader)[1]
		c.Crash(dead)
		if err := requestTransfer(t, c, leader, -1); err != nil {
			t.Fatal(err)
		}
		c.Await("the live voter to lead", func() bool { return c.Active() == alive })
	})
}

func TestTargetThatGoesSilentDuringATransferDelaysWritesBriefly(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		c.AwaitSame()
		leader := c.Active()
		target := c.Others(leader)[0]
		c.Isolate(target)
		if err := leader.TransferUnchecked(target.ID); err == nil {
			t.Fatal("the transfer succeeded")
		}
		time.Sleep(time.Second)
		mustWriteWithin(t, c, 1, 10*time.Millisecond)
		time.Sleep(15 * time.Second) // the abandoned request must time out before the bubble ends
	})
}

// This test reproduces hashicorp/raft#696.
// It runs in real time, because the bug leaks a goroutine, which a bubble forbids.
func TestLeaderWithAStuckTransferExits(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: waits 6 s in real time")
	}
	t.Parallel()
	c := quorumtest.New(t, 3, nil)
	leader := c.Active()
	dead := c.Others(leader)[0]
	c.Crash(dead)
	mustRegister(t, c, 1)
	broker := int32(10)
	c.Await("Raft to reject writes", func() bool { // one transfer fills Raft's channel, the next one blocks on it
		if err := leader.TransferUnchecked(dead.ID); err == nil {
			t.Fatal("the transfer succeeded")
		}
		broker++
		failed := register(t.Context(), leader.Loop(), broker) != nil
		return failed && register(t.Context(), leader.Loop(), broker) != nil
	})
	if err := c.Ended(leader); err == nil || !strings.Contains(err.Error(), "transfer is stuck") {
		t.Fatalf("the leader exited with %v", err)
	}
	c.Start(leader)
	c.Await("an active controller", func() bool { return c.Active() != nil })
	mustRegister(t, c, 3)
}

// A rolling restart: the second follower stops as soon as the first one is back.
// Raft's backoff has grown to 10 s by then.
func TestReturningFollowerGetsEntriesAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		others := c.Others(c.Active())
		c.Crash(others[0])
		time.Sleep(23 * time.Second)
		c.Start(others[0])
		time.Sleep(electionTimeout)
		c.Crash(others[1])
		mustWriteWithin(t, c, 1, electionTimeout)
	})
}

// The target of a transfer raises its term and dies before it can request a vote. After its restart it rejects the
// leader's heartbeats, but these responses still renew the leader's lease.
func TestFollowerThatReturnsWithAHigherTermRejoins(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		awaitRegistered(c)
		others := c.Others(c.Active())
		c.Isolate(others[0])
		if err := others[0].Campaign(); err != nil {
			t.Fatal(err)
		}
		c.Await("a higher term", func() bool { return others[0].Status().Term > others[1].Status().Term })
		c.Crash(others[0])
		time.Sleep(15 * time.Second) // its vote requests and the leader's append time out
		c.Heal(others[0])
		mustRegister(t, c, 1)
		c.Start(others[0])
		c.AwaitSame()
		c.Crash(others[1])
		mustWriteWithin(t, c, 2, 10*electionTimeout)
	})
}
