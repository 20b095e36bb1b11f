package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Settings of the network transport.
const (
	// rpcTimeout bounds one RPC. For a snapshot it applies to each 256 KiB.
	rpcTimeout = 10 * time.Second
	// timeoutNowWait bounds the wait for the response to TimeoutNow.
	timeoutNowWait = time.Second
	// poolMax is the number of idle connections kept for each peer.
	poolMax = 3
	// rpcsInFlight is 1 to disable pipelining, which can block a follower forever (hashicorp/raft#612).
	rpcsInFlight = 1
	// protocolVersion is the Raft protocol version of the messages that this package creates.
	protocolVersion raft.ProtocolVersion = 3
)

// Network is the raft.Transport of a quorum node. It embeds the concrete type, because Raft finds optional features
// such as pre-vote by type assertion.
type Network struct {
	*raft.NetworkTransport
	self    PeerID
	acked   *Acknowledged
	leaders leaderTracker
	blocked atomic.Pointer[BlockedOnDisk]
	votes   votes
	// members is Gate.Members.
	members func() Members
	// stuck is called when a peer needs a snapshot that it has installed already.
	stuck func()

	logger      hclog.Logger
	progress    progress
	replicating atomic.Pointer[Replicating]
	// snapshots maps a raft.ServerID to the *snapshotReader that is being sent to it.
	snapshots sync.Map

	inbound chan raft.RPC
	closed  chan struct{}
	closing sync.Once
	wg      sync.WaitGroup
}

// NewNetwork starts the transport on the layer and owns it: Close closes the layer.
func NewNetwork(layer *Layer, logger hclog.Logger) *Network {
	inner := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:          layer,
		MaxPool:         poolMax,
		MaxRPCsInFlight: rpcsInFlight,
		Timeout:         rpcTimeout,
		Logger:          logger,
	})
	n := &Network{
		NetworkTransport: inner, self: layer.gate.Self, acked: layer.gate.Acked, votes: newVotes(),
		leaders: leaderTracker{changes: make(chan struct{}, 1)}, stuck: func() {},
		members: layer.gate.Members, logger: logger, inbound: make(chan raft.RPC), closed: make(chan struct{}),
	}
	inner.SetHeartbeatHandler(n.heartbeat)
	n.wg.Go(n.relay)
	return n
}

// Consumer returns the requests for Raft, from peers and from Campaign.
func (n *Network) Consumer() <-chan raft.RPC { return n.inbound }

// relay checks and observes the peers' requests and forwards them to Raft.
func (n *Network) relay() {
	for {
		select {
		case rpc := <-n.NetworkTransport.Consumer():
			if n.refuseJump(rpc) {
				continue
			}
			n.leaders.observe(rpc.Command)
			n.admitNewVoter(rpc.Command)
			select {
			case n.inbound <- n.observeVote(rpc):
			case <-n.closed:
				return
			}
		case <-n.closed:
			return
		}
	}
}

// Heard returns the newest leader from which this node has received a request.
func (n *Network) Heard() Heard { return n.leaders.heard() }

// NewLeaders signals each change of Heard.
func (n *Network) NewLeaders() <-chan struct{} { return n.leaders.changes }

// Close shuts down the transport and its layer.
func (n *Network) Close() error {
	n.closing.Do(func() { close(n.closed) })
	err := n.NetworkTransport.Close()
	n.wg.Wait()
	return err
}

// SetHeartbeatHandler does nothing, which disables Raft's fast path for heartbeats. That path changes the term and
// state while the main goroutine may be appending entries (hashicorp/raft#695). See [Network.heartbeat] for the
// replacement.
func (n *Network) SetHeartbeatHandler(func(raft.RPC)) {}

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

// withholdRemoval cuts the entries before an uncommitted configuration that removes their receiver. hashicorp/raft
// reads the request again afterwards, so it counts only what was sent.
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

// blockedCheckInterval is how often a waiting heartbeat checks whether Raft is blocked on the disk.
const blockedCheckInterval = 50 * time.Millisecond

// BlockedOnDisk returns the current term and reports whether the node is a follower that is waiting for a disk write.
// It must be safe for concurrent use.
type BlockedOnDisk func() (term uint64, held bool)

// SetBlockedOnDisk enables heartbeat responses while Raft is blocked on the disk.
func (n *Network) SetBlockedOnDisk(held BlockedOnDisk) { n.blocked.Store(&held) }

// heartbeat passes a heartbeat to Raft's main goroutine. If that goroutine is blocked on the disk, heartbeat responds
// in its place; otherwise a slow follower disk would cost the leader its lease
// (docs/internals/design/raft.md#slow-disks). This is safe, because the response only confirms the current term and
// changes no Raft state.
func (n *Network) heartbeat(rpc raft.RPC) {
	if n.refuseJump(rpc) {
		return
	}
	n.leaders.observe(rpc.Command)
	ticker := time.NewTicker(blockedCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case n.inbound <- rpc:
			return
		case <-ticker.C:
			if n.respondIfBlocked(rpc) {
				return
			}
		case <-n.closed:
			rpc.Respond(nil, raft.ErrTransportShutdown)
			return
		}
	}
}

// respondIfBlocked accepts a heartbeat of the current term if Raft is blocked, and reports whether it did.
func (n *Network) respondIfBlocked(rpc raft.RPC) bool {
	held, beat := n.blocked.Load(), rpc.Command.(*raft.AppendEntriesRequest)
	if held == nil {
		return false
	}
	term, is := (*held)()
	if !is || term != beat.Term {
		return false
	}
	name := []byte(n.self.String())
	header := raft.RPCHeader{ProtocolVersion: protocolVersion, ID: name, Addr: name}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: term, Success: true}, nil)
	return true
}

// TimeoutNow asks the target of a leadership transfer to start an election. Raft rejects all proposals until the call
// returns, so it waits only for timeoutNowWait. The request itself continues until rpcTimeout.
func (n *Network) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, _ *raft.TimeoutNowResponse) error {
	done := make(chan error, 1)
	go func() {
		done <- retryStaleConns(func() error { return n.NetworkTransport.TimeoutNow(id, target, args, &raft.TimeoutNowResponse{}) })
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(timeoutNowWait):
		return fmt.Errorf("no response within %s", timeoutNowWait)
	}
}

// Campaign starts an election by sending TimeoutNow to this node, as in a leadership transfer (Raft thesis 3.10). Peers
// then vote even if they still have a leader. Campaign returns when Raft has accepted the request.
func (n *Network) Campaign(ctx context.Context, self PeerID) error {
	answer := make(chan raft.RPCResponse, 1)
	header := raft.RPCHeader{ProtocolVersion: protocolVersion, ID: []byte(self.String()), Addr: []byte(self.String())}
	select {
	case n.inbound <- raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: header}, RespChan: answer}:
	case <-ctx.Done():
		return ctx.Err()
	case <-n.closed:
		return raft.ErrTransportShutdown
	}
	select {
	case response := <-answer:
		return response.Error
	case <-ctx.Done():
		return ctx.Err()
	case <-n.closed:
		return raft.ErrTransportShutdown
	}
}
