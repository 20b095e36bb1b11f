package transport

import (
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
		NetworkTransport: inner, self: layer.gate.Self, acked: layer.gate.Acked, votes: newVotes(), leaders: leaderTracker{changes: make(chan struct{}, 1)}, stuck: func() {},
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
