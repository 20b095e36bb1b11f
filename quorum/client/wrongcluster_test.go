package client_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/rpc/rpctest"
)

// withForeignNode runs a test in which the address of node 0 leads to another cluster, until the test calls repair.
// That happens when an operator runs `skiff quorum init` on a node that has lost its disk.
func withForeignNode(t *testing.T, test func(t *testing.T, q *rpctest.Quorum, c *client.Client, repair func())) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		img, err := fsm.Genesis(&metadatav1.LineageStarted{
			ClusterId: fsm.UUID{7}.String(), Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{8}}.Proto(), NextMetadataOffset: 1,
		})
		if err != nil {
			t.Fatal(err)
		}
		q, foreign := rpctest.New(t, rpctest.Options{}), rpctest.New(t, rpctest.Options{Nodes: 1, Image: img})
		defer q.Close()
		defer foreign.Close()
		foreign.Lead(0)
		var repaired atomic.Bool
		dial := func(ctx context.Context, addr string) (net.Conn, error) {
			if addr == q.Node(0).Addr && !repaired.Load() {
				return foreign.Dial(ctx, foreign.Node(0).Addr)
			}
			return q.Dial(ctx, addr)
		}
		c, err := client.New(client.Config{Controllers: q.Addresses(), ClusterID: q.Node(0).Image().ClusterID(), Dial: dial})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.Claimed(q.Node(0).Addr)
		test(t, q, c, func() {
			repaired.Store(true)
			foreign.Node(0).Kill()
		})
	})
}

// A broker exits permanently on INCONSISTENT_CLUSTER_ID, so one wrong node must not cause that error.
func TestOneNodeOfAnotherClusterIsSkipped(t *testing.T) {
	withForeignNode(t, func(t *testing.T, q *rpctest.Quorum, c *client.Client, _ func()) {
		q.Lead(1)
		f := &follower{t: t}
		if err := c.Follow(within(t, time.Second), f.config("broker 1")); !errors.Is(err, context.DeadlineExceeded) ||
			f.image() == nil {
			t.Errorf("Follow: %v", err)
		}
		c.Claimed(q.Node(0).Addr)
		if _, err := c.OpenSession(within(t, time.Second)); err != nil {
			t.Errorf("OpenSession: %v", err)
		}
		c.Claimed(q.Node(0).Addr)
		register(t, c, 1)
	})
}

func TestSearchFindsANodeThatWasInAnotherCluster(t *testing.T) {
	withForeignNode(t, func(t *testing.T, q *rpctest.Quorum, c *client.Client, repair func()) {
		time.AfterFunc(2*time.Second, func() {
			repair()
			q.Lead(0)
		})
		register(t, c, 1)
	})
}
