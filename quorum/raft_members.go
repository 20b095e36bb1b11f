package quorum

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/quorum/transport"
)

// committedConfiguration is the newest Raft configuration that this node has applied or found in a snapshot.
//
// raft.GetConfiguration cannot replace it: that returns the latest configuration, committed or not, and always with
// index 0.
type committedConfiguration struct {
	// mu guards the following. The elements of servers are never modified.
	mu      sync.Mutex
	index   uint64
	servers []raft.Server
}

// store ignores an older configuration, such as that of a snapshot which took long to write.
func (c *committedConfiguration) store(index uint64, configuration raft.Configuration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if index >= c.index {
		c.index, c.servers = index, slices.Clone(configuration.Servers)
	}
}

func (c *committedConfiguration) load() (index uint64, servers []raft.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.index, c.servers
}

// has reports whether the peer is a voter or a learner.
func (c *committedConfiguration) has(peer transport.PeerID) bool {
	_, servers := c.load()
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == peer.ServerID() })
}

// votes reports whether the peer is a voter.
func (c *committedConfiguration) votes(peer transport.PeerID) bool {
	_, servers := c.load()
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == peer.ServerID() && s.Suffrage == raft.Voter })
}
