package quorum

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/transport"
)

// local is what every part of a member needs: the node's identity, its settings and its lifetime. It is immutable.
type local struct {
	cfg         Config
	logger      hclog.Logger
	self        transport.PeerID
	incarnation fsm.UUID
	plan        *identity.Plan
	ctx         context.Context //nolint:containedctx // ends with the member; its goroutines share it
	// fail stops the node with an exit error. It does not block.
	fail func(*exit.Error)
}

// signal wakes a goroutine. Its capacity is 1, so repeated signals coalesce.
type signal chan struct{}

// set never blocks.
func (s signal) set() {
	select {
	case s <- struct{}{}:
	default:
	}
}
