package bootstrap_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// emptied restarts the nodes with empty directories and returns the old directories.
func emptied(t *testing.T, c *quorumtest.Cluster) (old []string) {
	t.Helper()
	for _, n := range c.Nodes {
		c.Crash(n)
	}
	for _, n := range c.Nodes {
		old = append(old, n.Dir)
		n.Dir = t.TempDir()
		c.Start(n)
	}
	return old
}

func wantSuperseded(t *testing.T, err error, lineages ...fsm.LineageID) {
	t.Helper()
	var stop *exit.Error
	if !errors.As(err, &stop) || stop.Code != exit.CodeRefused || !strings.Contains(stop.Fix, "skiff quorum rejoin") {
		t.Fatalf("%v, want exit code 78 with the next step", err)
	}
	for _, id := range lineages {
		if !strings.Contains(stop.Cause, id.String()) {
			t.Errorf("%q does not name lineage %s", stop.Cause, id)
		}
	}
}

// An old node exits when it meets the restored quorum, and refuses every later start.
func TestNodeOfTheOldLineageStopsForGood(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		img := c.Active().Image()
		old := emptied(t, c)
		done, err := restoreWith(t, c, bootstrap.Restoration{Image: img, Replace: true}, bootstrap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		checkRestored(t, c, done)
		back := c.Nodes[2]
		c.Crash(back)
		fresh := back.Dir
		back.Dir = old[2]
		c.Start(back)
		err = c.Ended(back)
		wantSuperseded(t, err, img.Lineage().ID, done.Lineage)
		wantSuperseded(t, c.TryStart(back), img.Lineage().ID, done.Lineage)
		back.Dir = fresh
		c.Start(back)
		checkRestored(t, c, done)
	})
}

// A restore as a new cluster must not stop the old nodes, even if it uses their addresses.
func TestDrillDoesNotSupersedeTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		c.AwaitSame()
		img := c.Active().Image()
		old := emptied(t, c)
		done, err := restoreWith(t, c, bootstrap.Restoration{Image: img}, bootstrap.Options{})
		if err != nil {
			t.Fatal(err)
		}
		checkRestored(t, c, done)
		for i, n := range c.Nodes {
			c.Crash(n)
			n.Dir = old[i]
		}
		for _, n := range c.Nodes {
			c.Start(n)
		}
		c.Await("an open claim", func() bool { return c.Active() != nil })
		c.AwaitSame()
		if got := c.Active().Image(); got.Lineage().ID != img.Lineage().ID || got.ClusterID() != img.ClusterID() {
			t.Errorf("cluster %s, lineage %s", got.ClusterID(), got.Lineage().ID)
		}
	})
}
