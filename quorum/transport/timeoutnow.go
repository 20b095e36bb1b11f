package transport

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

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
