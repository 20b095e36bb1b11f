package transport

import (
	"errors"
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
