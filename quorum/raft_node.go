package quorum

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// raftNode is this node's instance of hashicorp/raft, with its store and its transport.
//
// openMember sets the store, the transport and Raft before the first goroutine of the member starts.
type raftNode struct {
	*local
	*raft.Raft
	machine *stateMachine
	store   *raftstore.Store
	entries raft.LogStore // store with a cache of the newest entries; shared with Raft
	layer   *transport.Layer
	network *transport.Network

	// committed is Raft's committed configuration, and voters.reconcile changes it.
	committed *committedConfiguration
	// serving is true while Raft accepts messages. Until then, handshakes report lastIndex.
	serving   atomic.Bool
	lastIndex uint64
}

func (r *raftNode) openStore(pin raftstore.Pin) (err error) {
	r.store, err = raftstore.Open(raftstore.Options{
		DataDir: r.cfg.DataDir, Pin: pin, Wrap: r.cfg.disk,
		OnFailure: func(err error) { r.fail(diskFailed(err)) },
	})
	return err
}

// start calls raft.NewRaft on a separate goroutine. NewRaft writes the term, and Store.SetUint64 ends the calling
// goroutine if that fails.
func (r *raftNode) start(snapshots raft.SnapshotStore) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		config := r.cfg.raftConfig(r.self, libraryLogger(r.logger.Named("raft")))
		r.Raft, err = raft.NewRaft(config, r.machine, r.entries, r.store, snapshots, r.network)
	}()
	<-done
	if failed := r.store.Err(); failed != nil {
		return diskFailed(failed)
	}
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	return nil
}

// diskFailed returns the exit error for a failed write.
func diskFailed(err error) *exit.Error {
	return exit.Broken("free disk space or repair the disk, then restart the node", "%w", err)
}

// handshake returns this node's side of the transport handshake, and whether Raft is running.
func (r *raftNode) handshake() (transport.Handshake, bool) {
	s := transport.Handshake{ClusterID: r.plan.ClusterID, Lineage: r.plan.LineageID(), LastIndex: r.lastIndex}
	if img := r.machine.image.Load(); img != nil {
		lineage := img.Lineage()
		s.Lineage, s.Ancestors, s.Claimed = lineage.ID, lineage.Ancestors, img.ClaimOffset() >= 0
	}
	if !r.serving.Load() {
		return s, false
	}
	s.LastIndex = r.LastIndex()
	return s, true
}

// leader returns the Raft leader, if one is known.
func (r *raftNode) leader() (transport.PeerID, bool) {
	_, id := r.LeaderWithID()
	peer, err := transport.ParsePeerID(string(id))
	return peer, err == nil
}

// leaderID returns the Raft leader's node id, or -1 if it is unknown.
func (r *raftNode) leaderID() int32 {
	if leader, ok := r.leader(); ok {
		return leader.NodeID
	}
	return -1
}

// leadsIn reports whether the local Raft state is that of the leader of term.
func (r *raftNode) leadsIn(term uint64) bool {
	return r.State() == raft.Leader && r.CurrentTerm() == term
}

// leaderContactAge returns the time since the leader's last message. It is 0 on the leader and negative if there was no
// message.
func (r *raftNode) leaderContactAge() time.Duration {
	if r.State() == raft.Leader {
		return 0
	}
	last := r.LastContact()
	if last.IsZero() {
		return -1
	}
	return time.Since(last)
}

// hasWorkingLeader reports whether the quorum had a leader a moment ago. Raft's state is not enough, because it is
// stale after a pause of the process.
func (r *raftNode) hasWorkingLeader() bool {
	last := r.LastContact()
	if r.State() == raft.Leader {
		last = r.leaderVerified()
	}
	_, known := r.leader()
	return known && time.Since(last) < leaderSilenceMax*r.cfg.timeout()
}

// verifyLeader returns nil if a majority of the voters was still in term at some moment after the call. This node must
// have been the leader of term. See [active.Config.VerifyLeader].
func (r *raftNode) verifyLeader(ctx context.Context, term uint64) error {
	if !r.leadsIn(term) {
		return raft.ErrNotLeader
	}
	voters := r.voters()
	return r.awaitFollowers(ctx, term, func(followers transport.Followers) bool {
		votes := 0
		for _, p := range voters {
			if _, ok := followers[p.ServerID()]; ok || p == r.self {
				votes++
			}
		}
		return votes > len(voters)/2
	})
}

// leaderVerified returns the latest time at which no later leader can have existed, or zero. A majority of the voters
// has accepted requests of this term that were sent at that time or later.
func (r *raftNode) leaderVerified() time.Time {
	now, term := time.Now(), r.CurrentTerm()
	voters := r.voters()
	if !r.leadsIn(term) || len(voters) == 0 {
		return time.Time{}
	}
	sent := make([]time.Time, len(voters))
	for i, p := range voters {
		if sent[i] = now; p != r.self {
			sent[i] = r.network.LastAccepted(p.ServerID(), term)
		}
	}
	slices.SortFunc(sent, time.Time.Compare)
	return sent[(len(sent)-1)/2]
}

// awaitFollowers sends a round of heartbeats and waits for enough responses, at most for one election timeout.
func (r *raftNode) awaitFollowers(ctx context.Context, term uint64, enough func(transport.Followers) bool) error {
	ctx, cancel := context.WithTimeout(ctx, r.ReloadableConfig().ElectionTimeout)
	defer cancel()
	// VerifyLeader only triggers the heartbeats. Its result also counts responses to heartbeats sent before the call.
	return r.network.AwaitFollowers(ctx, term, func() { r.VerifyLeader() }, enough)
}

// replicatesTo implements [transport.Replicating].
func (r *raftNode) replicatesTo(id raft.ServerID, term uint64) bool {
	return r.leadsIn(term) && slices.ContainsFunc(r.servers(), func(s raft.Server) bool { return s.ID == id })
}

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

// libraryLogger returns a logger for hashicorp's libraries. It lowers INFO to DEBUG and rate-limits warnings and
// errors, which repeat several times a second while a peer is down.
func libraryLogger(logger hclog.Logger) hclog.Logger {
	return &quietLogger{Logger: logger, limited: loglimit.New(logger, loglimit.DefaultInterval)}
}

// routineErrors lists errors that hashicorp/raft logs on every normal shutdown of a node or peer.
var routineErrors = map[string]bool{
	"failed to decode incoming command": true,
	"failed to flush response":          true,
}

type quietLogger struct {
	hclog.Logger
	limited loglimit.Logger
}

// Info logs at DEBUG, because this package logs the important events itself.
func (l *quietLogger) Info(message string, args ...any) { l.Logger.Debug(message, args...) }

// Warn is rate-limited.
func (l *quietLogger) Warn(message string, args ...any) {
	l.limited.To(l.Logger).Warn(message, args...)
}

// Error is rate-limited. Routine errors go to DEBUG.
func (l *quietLogger) Error(message string, args ...any) {
	if routineErrors[message] {
		l.Logger.Debug(message, args...)
		return
	}
	l.limited.To(l.Logger).Error(message, args...)
}

// Log dispatches by level.
func (l *quietLogger) Log(level hclog.Level, message string, args ...any) {
	switch level {
	case hclog.Info:
		l.Info(message, args...)
	case hclog.Warn:
		l.Warn(message, args...)
	case hclog.Error:
		l.Error(message, args...)
	case hclog.NoLevel, hclog.Trace, hclog.Debug, hclog.Off:
		l.Logger.Log(level, message, args...)
	}
}

// With returns a logger that shares the rate limit.
func (l *quietLogger) With(args ...any) hclog.Logger {
	return &quietLogger{Logger: l.Logger.With(args...), limited: l.limited}
}

// Named returns a logger that shares the rate limit.
func (l *quietLogger) Named(name string) hclog.Logger {
	return &quietLogger{Logger: l.Logger.Named(name), limited: l.limited}
}
