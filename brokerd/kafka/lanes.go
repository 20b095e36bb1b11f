package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm/authorizer"
	"github.com/skiffmq/skiff/internal/wire"
)

// lanes divides Limits.InFlightBytesMax by what requests wait for (docs/internals/design/limits.md#requests). A request
// holds its memory while it waits. With one budget, Produce requests that wait for a follower could block that
// follower's Fetch.
type lanes struct {
	// produce waits for replication.
	produce *budget
	// admin waits for the controller, which can take minutes.
	admin *budget
	// replication holds the fetches of followers, and large and small hold all remaining requests. Their waits are
	// short, or end when memory is needed; see yieldMemory.
	// A large frame also waits for its sender, who needs no right to be slow.
	replication, large, small *budget
}

func newLanes(total int64) lanes {
	return lanes{
		produce: newBudget(total / 2), admin: newBudget(total / 8),
		replication: newBudget(total / 8), large: newBudget(total / 8), small: newBudget(total / 8),
	}
}

func (l lanes) inUse() int64 {
	return l.produce.inUse() + l.admin.inUse() + l.replication.inUse() + l.large.inUse() + l.small.inUse()
}

// laneOf returns the budget of a request with a frame of size bytes.
func (c *conn) laneOf(req request, size int) *budget {
	switch lanes := c.server.lanes; {
	case req.isProduce():
		return lanes.produce
	case req.api.alters || req.api.serial:
		return lanes.admin
	case c.isFollower(req.header):
		return lanes.replication
	case size > freeFrameBytes && !c.isTransactionPeer(req.header):
		return lanes.large
	default:
		return lanes.small
	}
}

// isFollower reports whether a request is the Fetch of a follower, before its body has arrived. The client id separates
// followers from consumers where every client has ClusterAction.
func (c *conn) isFollower(header wire.RequestHeader) bool {
	return header.Key == kmsg.Fetch.Int16() && replica.IsFetcherClientID(header.ClientID) && c.mayBeBroker(header)
}

// isTransactionPeer reports whether a request has the verifications or the markers of a broker, before its body has
// arrived. Producers wait for these, so they have no quota and never queue behind the large frames of clients.
func (c *conn) isTransactionPeer(header wire.RequestHeader) bool {
	return isBetweenBrokers(header) && c.mayBeBroker(header)
}

// isBetweenBrokers reports whether a request is of a kind that carries verifications or markers.
func isBetweenBrokers(header wire.RequestHeader) bool {
	return header.Key == kmsg.WriteTxnMarkers.Int16() ||
		header.Key == kmsg.AddPartitionsToTxn.Int16() && header.Version >= verificationVersion
}

// mayBeBroker reports whether the listener accepts the requests of brokers, and the client has the right to send them.
func (c *conn) mayBeBroker(header wire.RequestHeader) bool {
	config := &c.server.config
	if !slices.Contains(config.FollowerListeners, c.listener) {
		return false
	}
	if c.isBroker || config.Authorizer == nil {
		return true
	}
	rights := config.Authorizer.Rights(authorizer.Client{Principal: c.principal, Address: c.address},
		kmsg.NameForKey(header.Key))
	return rights.Has(authorizer.ClusterAction, authorizer.Cluster())
}

// awaitMemory adds n bytes to the lease of f, waiting at most TransferTimeout.
func (c *conn) awaitMemory(ctx context.Context, f *frame, n int64) error {
	if f.openLease().growNow(n) {
		return nil
	}
	c.refuse("request waits for memory", "bytes", n, "limit", f.budget.total)
	within := c.server.limits.TransferTimeout
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	switch err := f.lease.await(ctx); {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("no memory for %d more bytes of a request within %s: too many large requests are in flight (queued.max.request.bytes)", n, within)
	default:
		return errGone
	}
}

// charge counts n bytes for the decoded request of f or its response, before they are allocated. They are held until
// the response is encoded. A request that needs at most freeDecodedBytes never waits.
func (c *conn) charge(ctx context.Context, f *frame, n int64) error {
	if f.decoded += n; f.decoded <= freeDecodedBytes {
		return nil
	}
	missing := f.decoded - f.charged
	f.charged = f.decoded
	return c.awaitMemory(ctx, f, missing)
}

// chargeItems counts n items of a response that the request does not list, such as the partitions of a topic.
func (c *call) chargeItems(ctx context.Context, n int) error {
	defer c.conn.usage.excludeWait(time.Now())
	return c.conn.charge(ctx, c.frame, int64(n)*itemBytes)
}

// listingsMax is how many responses of unknown size are built at once; see chargeListing.
const listingsMax = 4

// chargeListing counts a response whose size is known only after it is built, such as all offsets of a group.
func (c *call) chargeListing(ctx context.Context) error {
	return c.chargeItems(ctx, int(c.frame.budget.total/listingsMax/itemBytes))
}

// yieldInterval is the time for which a waiting fetch may keep memory that another request needs. If it returned at
// once, the consumers of a broker with little memory would fetch in a busy loop.
const yieldInterval = 100 * time.Millisecond

// yieldMemory returns a context for the wait of a fetch. If f holds memory, the context ends when another request waits
// for that budget. An early response is always valid.
func yieldMemory(parent context.Context, f *frame) (context.Context, context.CancelFunc) {
	if f.lease == nil {
		return parent, func() {}
	}
	ctx, cancel := context.WithCancel(parent)
	timer := time.AfterFunc(yieldInterval, func() {
		if f.budget.awaitContention(yieldInterval, ctx.Done()) {
			cancel()
		}
	})
	return ctx, func() {
		timer.Stop()
		cancel()
	}
}
