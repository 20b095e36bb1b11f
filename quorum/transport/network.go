package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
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
	// stuck is called when a peer needs a snapshot that it has installed already.
	stuck func()

	logger      hclog.Logger
	progress    progress
	replicating atomic.Pointer[Replicating]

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
		NetworkTransport: inner, self: layer.gate.Self, acked: layer.gate.Acked, votes: newVotes(), leaders: leaderTracker{changes: make(chan struct{}, 1)}, stuck: func() {},
		logger: logger, inbound: make(chan raft.RPC), closed: make(chan struct{}),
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

// Close shuts down the transport and its layer.
func (n *Network) Close() error {
	n.closing.Do(func() { close(n.closed) })
	err := n.NetworkTransport.Close()
	n.wg.Wait()
	return err
}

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

// SetHeartbeatHandler does nothing, which disables Raft's fast path for heartbeats. That path changes the term and
// state while the main goroutine may be appending entries (hashicorp/raft#695). See [Network.heartbeat] for the
// replacement.
func (n *Network) SetHeartbeatHandler(func(raft.RPC)) {}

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

// OnStuck sets a callback for when Raft sends a peer a snapshot that the peer has already installed. It must not block.
// Set it before Raft starts.
//
// This happens when the peer's log has conflicting entries after the snapshot. hashicorp/raft then looks for the
// previous entry of each append in the log only, not in the snapshot. So the peer rejects every append, and the leader
// resends the snapshot forever. A newer snapshot breaks the loop.
func (n *Network) OnStuck(f func()) { n.stuck = f }

// InstallSnapshot sends the snapshot and remembers what the peer acknowledged.
func (n *Network) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if n.acked.hasInstalled(id, args.LastLogIndex) {
		n.stuck()
	}
	err := errors.Join(n.NetworkTransport.InstallSnapshot(id, target, args, resp, data), checkTerm(resp.Term, args.Term))
	if err == nil && resp.Success {
		n.acked.recordSnapshot(id, args)
	}
	return err
}
