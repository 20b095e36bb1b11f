package transport

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// termJumpMax is how far the term of a message may be above this node's term. Terms grow by one with each election, and
// a node that is cut off does not raise its own (pre-vote). Without the bound one damaged or forged message could bring
// the quorum to the highest possible term, after which no election can succeed.
const termJumpMax = 1 << 32

// errTermJump is returned for a message whose term cannot be the result of elections.
var errTermJump = errors.New("implausibly high Raft term")

// checkTerm compares the term of a message with this node's.
func checkTerm(theirs, ours uint64) error {
	if theirs > ours && theirs-ours > termJumpMax {
		return fmt.Errorf("%w: the peer has %d, this node has %d", errTermJump, theirs, ours)
	}
	return nil
}

// termOf returns the term of a request, or 0.
func termOf(command any) uint64 {
	switch request := command.(type) {
	case *raft.AppendEntriesRequest:
		return request.Term
	case *raft.InstallSnapshotRequest:
		return request.Term
	case *raft.RequestVoteRequest:
		return request.Term
	case *raft.RequestPreVoteRequest:
		return request.Term
	}
	return 0
}

// refuseJump rejects a request whose term is more than termJumpMax ahead, and reports whether it did.
func (n *Network) refuseJump(rpc raft.RPC) bool {
	held := n.blocked.Load()
	if held == nil {
		return false // Raft has not started yet
	}
	ours, _ := (*held)()
	err := checkTerm(termOf(rpc.Command), ours)
	if err != nil {
		rpc.Respond(nil, err)
	}
	return err != nil
}
