package quorum_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/transport"
)

var joinSeeds = flag.Int("join-seeds", 3,
	"number of runs of TestWipedNodeVotesAgainByItself; the acceptance criterion is 50")

// joinLimit is the promised time from the start of a wiped node to its vote.
const joinLimit = 30 * time.Second

func autoJoin(cfg *quorum.Config) {
	cfg.AutoJoin, cfg.Bootstrap, cfg.TrailingBytes = true, []string{"c1:9093", "c2:9093", "c3:9093"}, 1
}

// checkVoterSet returns an error unless each of the nodes is ready and has exactly these nodes as its configuration.
func checkVoterSet(nodes []*quorumtest.Node) error {
	for _, n := range nodes {
		if s := n.Status(); !s.Ready {
			return fmt.Errorf("%s is not ready: %s", n.Name, s.NotReady)
		}
		have := n.RaftMembers()
		if len(have) != len(nodes) ||
			slices.ContainsFunc(nodes, func(o *quorumtest.Node) bool { return !slices.Contains(have, peerOf(o)) }) {
			return fmt.Errorf("%s has the members %v", n.Name, have)
		}
	}
	return nil
}

func awaitVoterSet(c *quorumtest.Cluster, nodes []*quorumtest.Node) {
	c.Await("the expected voters", func() bool { return checkVoterSet(nodes) == nil })
}

// mustExit checks that err has the code and a cause that contains text.
func mustExit(t *testing.T, err error, code int, text string) {
	t.Helper()
	var stop *exit.Error
	if !errors.As(err, &stop) || stop.Code != code || !strings.Contains(stop.Cause, text) {
		t.Fatalf("got %#v, want exit code %d and %q", err, code, text)
	}
}

// mustStayOut checks that an empty node has not joined after the time that a join takes, and that it has the reason.
func mustStayOut(t *testing.T, n *quorumtest.Node, reason string) {
	t.Helper()
	time.Sleep(joinLimit / 2)
	if s := n.Status(); s.Formatted || !strings.Contains(s.NotReady, reason) {
		t.Fatalf("%s: formatted %t, not ready because %q; want an empty node and %q", n.Name, s.Formatted, s.NotReady, reason)
	}
}

// wantNoChange checks that no log has a configuration entry, not even one that was undone later.
func wantNoChange(t *testing.T, auditor *quorumtest.Auditor) {
	t.Helper()
	if changes := auditor.Audit(); changes != 0 {
		t.Errorf("the configuration has changed %d times", changes)
	}
}

// addOn starts another node on an existing directory.
func addOn(c *quorumtest.Cluster, id int32, dir string) *quorumtest.Node {
	n := c.Add(id)
	c.Crash(n)
	n.Dir = dir
	c.Start(n)
	return n
}

// A random node is wiped during writes and snapshots. While it joins, the controller restarts, and in every third run
// the new disk is wiped too.
func TestWipedNodeVotesAgainByItself(t *testing.T) {
	t.Parallel()
	for seed := range *joinSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) { wipeAndJoin(t, seed) })
		})
	}
}

func wipeAndJoin(t *testing.T, seed int) {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	c := quorumtest.New(t, 3, autoJoin)
	voters, n := slices.Clone(c.Nodes), c.Nodes[random.IntN(3)]
	failoverAt, secondWipeAt, snapshotAt := random.Int32N(15), 8+random.Int32N(6), random.Int32N(8)
	old := c.Wipe(n)
	wiped := time.Now()
	var written []int32
	for second := int32(0); checkVoterSet(voters) != nil; second++ {
		if time.Since(wiped) > joinLimit {
			t.Fatalf("%v\n%s", checkVoterSet(voters), c.Describe())
		}
		c.Await("a controller", func() bool { return c.Active() != nil })
		leader := c.Active()
		if writeAndSnapshot(t, leader, second, random.IntN(5) == 0 || second == snapshotAt) {
			written = append(written, second)
		}
		if second == failoverAt {
			c.Crash(leader)
			c.Start(leader)
		}
		if second == secondWipeAt && seed%3 == 2 {
			c.Wipe(n)
			wiped = time.Now()
		}
		time.Sleep(time.Second)
	}
	t.Logf("votes %s after the wipe", time.Since(wiped).Round(time.Second/10))
	c.AwaitSame()
	if len(written) == 0 || slices.ContainsFunc(written, func(id int32) bool { return !hasBroker(n, id) }) {
		t.Errorf("%s lacks one of the acknowledged writes %v", n.Name, written)
	}
	mustExit(t, c.Ended(addOn(c, n.ID, old)), exit.CodeRefused, "no longer a member")
	awaitVoterSet(c, voters)
}

// writeAndSnapshot reports whether the write was acknowledged.
func writeAndSnapshot(t *testing.T, leader *quorumtest.Node, broker int32, snapshot bool) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	err := register(ctx, leader.Loop(), broker)
	if snapshot {
		if err := leader.TakeSnapshot(); err != nil {
			t.Logf("no snapshot: %v", err) // Raft refuses during a configuration change
		}
	}
	return err == nil
}

// This also shows that checkVoterSet finds a node that does not vote, and a member that should not be there.
func TestWipedNodeWaitsWithoutAutoJoin(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) { autoJoin(cfg); cfg.AutoJoin = false })
		c.Wipe(c.Nodes[2])
		mustStayOut(t, c.Nodes[2], "skiff quorum replace 103")
		if checkVoterSet(c.Nodes) == nil || checkVoterSet(c.Nodes[:2]) == nil {
			t.Error("checkVoterSet accepts a configuration with a lost directory")
		}
	})
}

func TestSecondNodeWithAVotersIDStaysOut(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, autoJoin)
		voters, auditor := slices.Clone(c.Nodes), c.NewAuditor()
		second := c.Add(103)
		mustStayOut(t, second, "already running at c3:9093")
		c.Crash(voters[2]) // silence alone proves nothing
		mustStayOut(t, second, "expects node 103 at c3:9093")
		c.Start(voters[2])
		awaitVoterSet(c, voters)
		wantNoChange(t, auditor)
	})
}

// The volume is missing for a few seconds, for example because the node started before the mount.
func TestBrieflyEmptyNodeKeepsItsDirectory(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, autoJoin)
		n := c.Nodes[2]
		old := c.Wipe(n)
		time.Sleep(8 * time.Second)
		c.Crash(n)
		n.Dir = old
		c.Start(n)
		awaitVoterSet(c, c.Nodes)
	})
}

// Each node is cloned, so one clone is that of the controller. A cloned machine also has the original's configuration.
func TestCopyOfARunningNodesDirectoryExits(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		var host string
		c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
			autoJoin(cfg)
			if host != "" {
				cfg.Advertised.Host = host
			}
		})
		voters, copies, auditor := slices.Clone(c.Nodes), map[int32]string{}, c.NewAuditor()
		c.Stop()
		for _, n := range voters {
			copies[n.ID] = t.TempDir()
			if err := os.CopyFS(copies[n.ID], os.DirFS(n.Dir)); err != nil {
				t.Fatal(err)
			}
			c.Start(n)
		}
		awaitRegistered(c)
		for _, n := range voters {
			for _, host = range []string{"", n.Name} {
				mustExit(t, c.Ended(addOn(c, n.ID, copies[n.ID])), exit.CodeRefused, "already running at "+n.Addr)
			}
		}
		awaitVoterSet(c, voters)
		awaitRegistered(c)
		wantNoChange(t, auditor)
	})
}

// Kafka forgets a removal when it takes a snapshot (KAFKA-19850).
func TestRemovedNodeStaysOut(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, autoJoin)
		rest, removed := c.Nodes[:2], c.Nodes[2]
		c.Change(quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE, removed)
		mustExit(t, c.Ended(removed), exit.CodeRefused, "no longer a member")
		mustRegister(t, c, 1)
		c.AwaitSame()
		for _, n := range rest {
			if err := n.TakeSnapshot(); err != nil {
				t.Fatal(err)
			}
		}
		c.Stop()
		startAll(c)
		mustExit(t, c.Ended(removed), exit.CodeRefused, "no longer a member")
		c.Wipe(removed)
		mustStayOut(t, removed, "skiff quorum add 103@")
		c.Stop()
		startAll(c)
		mustStayOut(t, removed, "skiff quorum add 103@")
		awaitVoterSet(c, rest)
		if _, registered := c.Active().Image().Controller(removed.ID); registered {
			t.Error("the removed node is registered")
		}
	})
}

// loseSnapshots stops a node and damages its directory.
func loseSnapshots(t *testing.T, c *quorumtest.Cluster, n *quorumtest.Node) {
	t.Helper()
	c.Crash(n)
	if err := os.RemoveAll(filepath.Join(n.Dir, "raft", "snapshots")); err != nil {
		t.Fatal(err)
	}
}

func TestDamagedNodeRejoinsOnceADayAndOnlyWithAMajority(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, autoJoin)
		n := c.Nodes[2]
		loseSnapshots(t, c, n)
		c.Crash(c.Nodes[1])
		mustExit(t, c.TryStart(n), exit.CodeRefused, "no snapshot")
		c.Start(c.Nodes[1])
		mustExit(t, c.TryStart(n), exit.CodeBroken, "aside-")
		c.Start(n)
		awaitVoterSet(c, c.Nodes)

		loseSnapshots(t, c, n)
		mustExit(t, c.TryStart(n), exit.CodeRefused, "no snapshot")
		c.Stop()
		time.Sleep(24 * time.Hour)
		c.Start(c.Nodes[0])
		c.Start(c.Nodes[1])
		mustExit(t, c.TryStart(n), exit.CodeBroken, "aside-")
	})
}

// The empty directory below a missing mount has replaced the volume. Then the volume is mounted again.
func TestReplacedVolumeRejoinsWhenItReturns(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, autoJoin)
		n := c.Nodes[2]
		used := []transport.PeerID{peerOf(n)}
		volume := c.Wipe(n)
		awaitVoterSet(c, c.Nodes)
		used = append(used, peerOf(n))
		c.Crash(n)
		n.Dir = volume
		c.Start(n)
		mustExit(t, c.Ended(n), exit.CodeBroken, "aside-")
		c.Start(n)
		awaitVoterSet(c, c.Nodes)
		if slices.Contains(used, peerOf(n)) {
			t.Errorf("the directory id %s votes again", peerOf(n))
		}
	})
}
