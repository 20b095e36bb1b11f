package transport

import (
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// appendRetryPoll is how often a failed append checks whether its follower is back.
const appendRetryPoll = 50 * time.Millisecond

// Replicating reports whether this node is the leader of term and the peer is a member of the quorum. It must be safe
// for concurrent use.
type Replicating func(peer raft.ServerID, term uint64) bool

// RetryAppendsWhile makes AppendEntries retry failed appends for as long as f returns true.
func (n *Network) RetryAppendsWhile(f Replicating) { n.replicating.Store(&f) }

// AppendEntries sends entries or a heartbeat and records what the peer acknowledged.
//
// A failed append is retried here, as soon as the peer responds to heartbeats again. hashicorp/raft would double its
// backoff with every failure, up to 10 s, and a successful heartbeat does not shorten it. A follower that returned
// after a minute would then keep the leader's lease alive without receiving entries. If the other follower stopped in
// that time, as in a rolling restart, nothing could be committed for up to 10 s.
func (n *Network) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	withholdRemoval(id, args)
	for {
		number, sent := n.progress.next(), time.Now()
		err := errors.Join(n.NetworkTransport.AppendEntries(id, target, args, resp), checkTerm(resp.Term, args.Term))
		accepted := err == nil && resp.Success
		if accepted {
			n.acked.recordAppend(id, args)
		}
		n.progress.record(id, number, sent, args, err == nil, accepted)
		if err == nil || isHeartbeat(args) || !n.awaitReturn(id, args.Term, number) {
			return err
		}
		n.logger.Warn("retrying a failed append", "peer", id, "error", err)
		*resp = raft.AppendEntriesResponse{}
	}
}

// withholdRemoval cuts the entries before an uncommitted configuration that removes their receiver. hashicorp/raft reads
// the request again afterwards, so it counts only what was sent.
//
// In hashicorp/raft a node stops campaigning as soon as its removal is in its log. Suppose that A removes D from four
// voters, reaches only D, and fails. B and C still need three votes, but D rejects them for their shorter logs. Three
// live voters of four would have no leader (Ongaro's dissertation, section 4.2.2).
//
// Only an entry of the leader's own term can be such a removal. An older one may date from before the receiver joined.
func withholdRemoval(id raft.ServerID, args *raft.AppendEntriesRequest) {
	removes := func(e *raft.Log) bool {
		return e.Type == raft.LogConfiguration && e.Term == args.Term && e.Index > args.LeaderCommitIndex &&
			!slices.ContainsFunc(raft.DecodeConfiguration(e.Data).Servers, func(s raft.Server) bool { return s.ID == id })
	}
	if i := slices.IndexFunc(args.Entries, removes); i >= 0 {
		args.Entries = args.Entries[:i]
	}
}

// awaitReturn waits until the peer has responded to a request that was sent after the failed one. It returns false if
// this node stops replicating to the peer first.
//
// A rejection counts too. A peer with a higher term rejects every heartbeat, but hashicorp/raft ignores the term in
// those responses. The leader steps down only when the peer rejects an append.
func (n *Network) awaitReturn(id raft.ServerID, term, failed uint64) bool {
	replicating := n.replicating.Load()
	for replicating != nil && (*replicating)(id, term) {
		if n.progress.respondedSince(id, failed) {
			return true
		}
		select {
		case <-time.After(appendRetryPoll):
		case <-n.closed:
			return false
		}
	}
	return false
}

// AppendEntriesPipeline disables pipelining, so that AppendEntries sees every append.
func (n *Network) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}
