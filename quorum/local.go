package quorum

import (
	"context"
	"time"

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

// sleep waits for d. It returns false if the member stops first.
func (l *local) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-l.ctx.Done():
		return false
	}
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
