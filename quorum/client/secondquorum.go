package client

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

var errSecondQuorum = errors.New("this node belongs to a second quorum, and the caller's own quorum is still running")

// isSecondQuorum reports whether a node with the given lineage must be ignored, because the quorum of the caller's
// lineage is still running. That happens after a mistaken recovery. Without this check, brokers would move to the
// recovered quorum one by one, and could not return.
func (c *Client) isSecondQuorum(ctx context.Context, theirs *metadatav1.LineageID) bool {
	if c.cfg.Lineage == nil || theirs == nil {
		return false
	}
	own := c.cfg.Lineage()
	if own.IsZero() || proto.Equal(own.Proto(), theirs) {
		return false
	}
	addresses := c.addresses()
	running := make(chan bool, len(addresses))
	for _, addr := range addresses {
		go func() {
			st, err := c.probeOnce(ctx, addr)
			running <- err == nil && proto.Equal(st.GetLineage(), own.Proto()) && (st.GetActive() || st.GetSecondQuorum() != "")
		}()
	}
	for range addresses {
		if <-running {
			return true
		}
	}
	return false
}
