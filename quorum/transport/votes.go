package transport

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// votes records when this node rejects a candidate, which hashicorp/raft does not report. Fast failover uses it: a node
// that rejects a candidate for its shorter log should run for election itself.
type votes struct {
	// refusedTerm is the newest term in which this node considered a candidate and refused its vote.
	refusedTerm atomic.Uint64
	// refusals signals each rejection. It has capacity 1, and sends never block.
	refusals chan struct{}
}

func newVotes() votes { return votes{refusals: make(chan struct{}, 1)} }

// record inspects a vote response. If its term differs from the request's, Raft ignored the candidate without comparing
// logs, which does not count.
func (v *votes) record(request *raft.RequestVoteRequest, answer any) {
	vote, ok := answer.(*raft.RequestVoteResponse)
	if !ok || vote.Granted || vote.Term != request.Term {
		return
	}
	v.refusedTerm.Store(request.Term)
	select {
	case v.refusals <- struct{}{}:
	default:
	}
}

// observeVote intercepts the response to a vote request and records it.
func (n *Network) observeVote(rpc raft.RPC) raft.RPC {
	request, ok := rpc.Command.(*raft.RequestVoteRequest)
	if !ok {
		return rpc
	}
	answer, asker := make(chan raft.RPCResponse, 1), rpc.RespChan
	rpc.RespChan = answer
	n.wg.Go(func() {
		select {
		case a := <-answer:
			n.votes.record(request, a.Response)
			asker <- a // never blocks, because the channel is buffered
		case <-n.closed:
		}
	})
	return rpc
}

// admitNewVoter lets Raft consider a candidate that became a voter while this node was away.
//
// hashicorp/raft rejects a candidate that is not a voter in the local configuration. Suppose that C is replaced by D
// while B is down, then A fails and B returns. B and D are a majority, but B rejects D as unknown and D rejects B for
// its shorter log. Raft's safety does not need the check (Ongaro's dissertation, section 4.1).
//
// The library uses the header's ID only for that check, and records the vote under Addr. So the request gets the ID of
// a known voter. A candidate without entries beyond the commit index cannot have a newer configuration, and is still
// rejected.
func (n *Network) admitNewVoter(command any) {
	var header *raft.RPCHeader
	var lastIndex uint64
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		header, lastIndex = &req.RPCHeader, req.LastLogIndex
	case *raft.RequestPreVoteRequest:
		header, lastIndex = &req.RPCHeader, req.LastLogIndex
	}
	if header == nil || n.members == nil {
		return
	}
	m := n.members()
	known := slices.ContainsFunc(m.Voters, func(p PeerID) bool { return p.String() == string(header.ID) })
	if !known && lastIndex > m.CommitIndex && len(m.Voters) > 0 {
		header.ID = []byte(m.Voters[0].String())
	}
}

// Refusals signals that this node has rejected a candidate. RefusedTerm returns the term.
func (n *Network) Refusals() <-chan struct{} { return n.votes.refusals }

// RefusedTerm is the newest term in which this node considered a candidate and refused its vote, or 0.
func (n *Network) RefusedTerm() uint64 { return n.votes.refusedTerm.Load() }

// RequestVote requests a vote. Raft sends the request only once per election, so a pooled connection from before the
// peer's restart would lose the vote. Retrying is safe, because the request is idempotent within a term.
func (n *Network) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	err := retryStaleConns(func() error { return n.NetworkTransport.RequestVote(id, target, args, resp) })
	return errors.Join(err, checkTerm(resp.Term, args.Term))
}

// RequestPreVote asks whether the peer would vote. See RequestVote.
func (n *Network) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	err := retryStaleConns(func() error { return n.NetworkTransport.RequestPreVote(id, target, args, resp) })
	return errors.Join(err, checkTerm(resp.Term, args.Term))
}

// retryStaleConns retries rpc while it fails on connections that the peer has closed. After poolMax failures the pool
// is empty, so the last attempt uses a new connection.
func retryStaleConns(rpc func() error) error {
	err := rpc()
	for range poolMax {
		if err == nil || !closedByPeer(err) {
			break
		}
		err = rpc()
	}
	return err
}
