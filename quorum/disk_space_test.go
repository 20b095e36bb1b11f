package quorum_test

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

const (
	plenty = 500 << 20
	nearly = 1 << 20 // nearly full
)

// newWithFreeSpace starts three nodes, each on a separate disk with plenty of free space.
func newWithFreeSpace(t *testing.T) (*quorumtest.Cluster, map[int32]*atomic.Int64) {
	t.Helper()
	free := map[int32]*atomic.Int64{}
	c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
		if free[cfg.NodeID] == nil {
			free[cfg.NodeID] = &atomic.Int64{}
			free[cfg.NodeID].Store(plenty)
		}
		quorum.OnDisk(cfg, free[cfg.NodeID])
	})
	c.AwaitSame()
	return c, free
}

func hasReserve(n *quorumtest.Node) bool {
	info, err := os.Stat(filepath.Join(n.Dir, "ballast"))
	return err == nil && info.Size() >= 1<<20
}

// The leader must choose the voter with free space, not the one whose disk is also full.
func TestLeaderOnAFullDiskHandsOver(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, free := newWithFreeSpace(t)
		leader := c.Active()
		full, withSpace := c.Others(leader)[0], c.Others(leader)[1]
		free[full.ID].Store(nearly)
		time.Sleep(3 * time.Second)
		if c.Active() != leader {
			t.Fatal("a follower's disk moved leadership")
		}
		start := time.Now()
		free[leader.ID].Store(nearly)
		c.Await("another claim", func() bool { a := c.Active(); return a != nil && a != leader })
		if took := time.Since(start); c.Active() != withSpace || took > 5*time.Second {
			t.Errorf("%s leads after %s, want %s", c.Active().Name, took, withSpace.Name)
		}
		mustRegister(t, c, 1)
		if !hasReserve(leader) {
			t.Error("a follower deleted its reserve file")
		}
	})
}

// With all disks nearly full, the leader accepts only deletions until space is freed.
func TestLeaderAcceptsOnlyDeletionsWhenAllDisksAreFull(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c, free := newWithFreeSpace(t)
		leader := c.Active()
		c.Await("the reserve file", func() bool { return hasReserve(leader) })
		term := leader.Status().Term
		for _, n := range c.Others(leader) {
			free[n.ID].Store(nearly)
		}
		time.Sleep(3 * time.Second) // let the followers check their disks
		free[leader.ID].Store(nearly)
		c.Await("the reserve file to be deleted", func() bool { return !hasReserve(leader) })
		conn := c.Conn("tool", leader.Addr)
		defer conn.Close()
		admin := controllerv1.NewAdminServiceClient(conn)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		create := func() error {
			_, err := admin.CreateTopics(ctx, &controllerv1.CreateTopicsRequest{})
			return err
		}
		if code := detailOf(create()); code != controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION {
			t.Errorf("creating topics is answered with %s", code)
		}
		if _, err := admin.DeleteTopics(ctx, &controllerv1.DeleteTopicsRequest{}); err != nil {
			t.Errorf("deleting topics: %v", err)
		}
		mustRegister(t, c, 1)
		if got := leader.Status(); !got.Active || got.Term != term {
			t.Errorf("leadership moved to a node whose disk is also full:\n%s", c.Describe())
		}
		for _, f := range free {
			f.Store(plenty)
		}
		c.Await("topics to be created again", func() bool { return create() == nil })
		c.Await("the reserve file", func() bool { return hasReserve(leader) })
	})
}

// detailOf returns the error code of a refusal.
func detailOf(err error) controllerv1.ErrorCode {
	for _, d := range status.Convert(err).Details() {
		if e, ok := d.(*controllerv1.Error); ok {
			return e.GetCode()
		}
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}
