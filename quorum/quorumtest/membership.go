package quorumtest

import (
	"context"
	"fmt"
	"net"
	"path/filepath"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Add starts an empty node on a new host and appends it to Nodes. Another node may have the same id.
func (c *Cluster) Add(id int32) *Node {
	c.t.Helper()
	name := fmt.Sprintf("c%d", len(c.Nodes)+1)
	n := &Node{
		ID: id, Name: name, Dir: filepath.Join(c.t.TempDir(), name),
		Addr: net.JoinHostPort(name, fmt.Sprint(quorumPort)), Port: quorumPort, host: c.Net.Host(name),
	}
	c.Nodes = append(c.Nodes, n)
	c.Start(n)
	return n
}

// Wipe crashes a node and starts it with an empty directory. It returns the path of the old one.
func (c *Cluster) Wipe(n *Node) (old string) {
	c.t.Helper()
	c.Crash(n)
	old, n.Dir = n.Dir, filepath.Join(c.t.TempDir(), n.Name)
	c.Start(n)
	return old
}

// Client returns a client on the host "tool" that has the addresses of the running nodes. The caller closes it.
func (c *Cluster) Client() *client.Client {
	c.t.Helper()
	cfg := client.Config{Dial: c.Net.Host("tool").Dial}
	for _, n := range c.Running() {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	tool, err := client.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	return tool
}

// AddLearner adds a node and waits until it has the metadata.
// A follower cannot reach it, so it does not vote before Heal.
func (c *Cluster) AddLearner(id int32) *Node {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	tool, follower := c.Client(), c.Others(c.Active())[0]
	defer tool.Close()
	n := c.Add(id)
	c.Net.Cut(follower.Name, n.Name)
	if _, err := tool.ChangeQuorum(ctx, &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: id, Address: n.Addr}); err != nil {
		c.t.Fatalf("add %s: %v", n.Name, err)
	}
	c.AwaitSame()
	return n
}

// Change adds n, replaces its node id by n, or removes its node id. It waits until that is done.
func (c *Cluster) Change(change quorumv1.QuorumChange, n *Node) *quorumv1.Membership {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	tool := c.Client()
	defer tool.Close()
	var after *quorumv1.Membership
	accepted, err := tool.ChangeQuorum(ctx,
		&quorumv1.ChangeQuorumRequest{Change: change, NodeId: n.ID, Address: n.Addr, AcceptNoMargin: true})
	if err == nil {
		after, err = tool.AwaitQuorumChange(ctx, n.ID, accepted, nil)
	}
	if err != nil {
		c.t.Fatalf("%s of %s: %v\n%s", change, n.Name, err, c.Describe())
	}
	return after
}
