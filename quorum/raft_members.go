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

// servers returns the members in Raft's latest configuration.
func (r *raftNode) servers() []raft.Server {
	future := r.GetConfiguration() // does not block
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// otherServers returns all members except this node.
func (r *raftNode) otherServers() []transport.PeerID {
	var others []transport.PeerID
	for _, s := range r.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && p != r.self {
			others = append(others, p)
		}
	}
	return others
}

// voters returns the voters in Raft's latest configuration.
func (r *raftNode) voters() []transport.PeerID {
	var out []transport.PeerID
	for _, s := range r.servers() {
		if p, err := transport.ParsePeerID(string(s.ID)); err == nil && s.Suffrage == raft.Voter {
			out = append(out, p)
		}
	}
	return out
}

// otherVoters returns the voters except this node.
func (r *raftNode) otherVoters() []transport.PeerID {
	return slices.DeleteFunc(r.voters(), func(p transport.PeerID) bool { return p == r.self })
}

func (r *raftNode) memberIDs() (ids []int32) {
	for _, server := range r.servers() {
		if peer, err := transport.ParsePeerID(string(server.ID)); err == nil {
			ids = append(ids, peer.NodeID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids) // an id has two members during a replacement
}

// members returns the membership according to the local log. It reads the commit index first, so that the configuration
// is at least as new.
func (r *raftNode) members() transport.Members {
	commit, servers := r.CommitIndex(), r.servers()
	return transport.Members{CommitIndex: commit, Voters: r.voters(), Has: func(p transport.PeerID) bool {
		return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == p.ServerID() })
	}}
}
