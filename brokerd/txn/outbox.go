package txn

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// requestBytesMax bounds the entries that share a request. The receiver reads a request of this size without
	// waiting for its memory budget. A larger entry is sent alone.
	requestBytesMax = 60 << 10
	// entryBytes and partitionBytes are upper bounds for an entry and a partition in a request, without their names.
	entryBytes, partitionBytes = 64, 40
	// requestTimeout bounds connecting, and each request. The receiver responds within a second.
	requestTimeout = 5 * time.Second
	// idleMax is how long the connections to a broker stay open without a request.
	idleMax = time.Minute
)

// Peers says how this broker connects to the others. All fields but Security are required.
type Peers struct {
	// NodeID is this broker's id.
	NodeID int32
	// Listener is the name of the inter-broker listener.
	Listener string
	Dial     func(ctx context.Context, address string) (net.Conn, error)
	Security wire.Security
	// Image returns the broker's current metadata.
	Image  func() *fsm.Image
	Logger hclog.Logger
}

// entry is one transaction's part of a request, of type Q, and of its response, of type A.
type entry[Q, A any] struct {
	request Q
	// bytes estimates the size of request.
	bytes int
	// abandoned is closed when the result is no longer needed. The entry is then not sent.
	abandoned <-chan struct{}
	// completed receives the entry once response or err is set. It must have room for it.
	completed chan<- *entry[Q, A]
	response  A
	err       error
}

// outbox sends entries to other brokers. An entry leaves at once if its broker has a free connection. Otherwise it
// shares the next request with the entries that wait with it. Connections are opened when they are needed.
//
// An entry can arrive twice, and after later ones.
type outbox[Q, A any] struct {
	peers Peers
	// purpose ends the client id.
	purpose string
	// connectionsMax bounds the connections to one broker.
	connectionsMax int
	// wrap builds a request. unwrap returns the entries of its response, which are in the same order.
	wrap   func([]Q) kmsg.Request
	unwrap func(kmsg.Response) ([]A, error)

	life    context.Context //nolint:containedctx // the lifetime of the connections, not of a call
	end     context.CancelFunc
	running sync.WaitGroup

	// mu guards the following, and all routes.
	mu     sync.Mutex
	routes map[int32]*route[Q, A]
}

// route holds the entries and the connections for one broker.
type route[Q, A any] struct {
	broker int32
	queue  []*entry[Q, A]
	// senders counts the goroutines that run drain. Each has at most one connection. Invariant: it is above 0 if queue is
	// not empty.
	senders int
	// idle holds the other connections, the most recently used one last. expiry closes them.
	idle   []*wire.Conn
	expiry *time.Timer
}

// open makes the outbox usable.
func (o *outbox[Q, A]) open() {
	o.life, o.end = context.WithCancel(context.Background())
	o.routes = map[int32]*route[Q, A]{}
}

// add queues an entry for a broker. It does not block.
func (o *outbox[Q, A]) add(broker int32, e *entry[Q, A]) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e.err = o.life.Err(); e.err != nil {
		e.completed <- e
		return
	}
	r := o.routes[broker]
	if r == nil {
		r = &route[Q, A]{broker: broker}
		r.expiry = time.AfterFunc(idleMax, func() { o.closeIdle(r) })
		o.routes[broker] = r
	}
	r.queue = append(r.queue, e)
	if r.senders < o.connectionsMax {
		r.senders++
		o.running.Go(func() { o.drain(r) })
	}
}

// drain sends requests until the route's queue is empty.
func (o *outbox[Q, A]) drain(r *route[Q, A]) {
	for batch, conn := o.next(r, nil); len(batch) > 0; batch, conn = o.next(r, conn) {
		requests := make([]Q, len(batch))
		for i, e := range batch {
			requests[i] = e.request
		}
		var responses []A
		var err error
		if conn != nil {
			if responses, err = o.exchange(conn, requests); err != nil { // usually the broker has restarted
				conn = nil
				o.closeIdle(r)
			}
		}
		if conn == nil {
			if conn, err = o.peers.Connect(o.life, r.broker, o.purpose); err == nil {
				responses, err = o.exchange(conn, requests)
			}
		}
		if err != nil {
			conn = nil
		}
		for i, e := range batch {
			if e.err = err; err == nil {
				e.response = responses[i]
			}
			e.completed <- e
		}
	}
}

// next returns the entries of the next request, and an idle connection if there is one. used is the caller's previous
// connection, or nil. If the result is empty, the caller no longer counts as a sender.
func (o *outbox[Q, A]) next(r *route[Q, A], used *wire.Conn) (batch []*entry[Q, A], conn *wire.Conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if used != nil {
		r.idle = append(r.idle, used)
		r.expiry.Reset(idleMax)
	}
	n := 0
	for bytes := 0; n < len(r.queue) && (bytes == 0 || bytes+r.queue[n].bytes <= requestBytesMax); n++ {
		select {
		case <-r.queue[n].abandoned:
		default:
			batch, bytes = append(batch, r.queue[n]), bytes+r.queue[n].bytes
		}
	}
	r.queue = slices.Delete(r.queue, 0, n)
	if len(batch) == 0 {
		r.senders--
	} else if last := len(r.idle) - 1; last >= 0 {
		conn, r.idle = r.idle[last], r.idle[:last]
	}
	return batch, conn
}

// exchange sends one request. It closes conn after an error.
func (o *outbox[Q, A]) exchange(conn *wire.Conn, requests []Q) ([]A, error) {
	resp, err := conn.Request(o.life, o.wrap(requests))
	var responses []A
	if err == nil {
		responses, err = o.unwrap(resp)
	}
	if err == nil && len(responses) != len(requests) {
		err = fmt.Errorf("the response has %d entries, expected %d", len(responses), len(requests))
	}
	if err != nil {
		_ = conn.Close() // err is the more useful error
	}
	return responses, err
}

// Connect connects to a broker. It looks up the address each time, because a restarted broker may have a new one.
// purpose ends the client id.
func (p Peers) Connect(ctx context.Context, broker int32, purpose string) (*wire.Conn, error) {
	b, ok := p.Image().Broker(broker)
	if !ok {
		return nil, fmt.Errorf("broker %d is not registered", broker)
	}
	l, ok := b.Listener(p.Listener)
	if !ok {
		return nil, fmt.Errorf("broker %d has no listener %s", broker, p.Listener)
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return wire.Dial(ctx, l.Address(), wire.Options{
		ClientID: fmt.Sprintf("broker-%d-%s", p.NodeID, purpose), Dial: p.Dial, Security: p.Security, BrokerID: broker,
		Timeout: requestTimeout,
	})
}

func (o *outbox[Q, A]) closeIdle(r *route[Q, A]) {
	o.mu.Lock()
	idle := r.idle
	r.idle = nil
	o.mu.Unlock()
	for _, conn := range idle {
		_ = conn.Close() // no request is in flight
	}
}

// close fails the queued entries and all later ones, and closes the connections. It may be called more than once.
func (o *outbox[Q, A]) close() {
	o.mu.Lock()
	o.end()
	o.mu.Unlock()
	o.running.Wait()
	for _, r := range o.routes { // add no longer changes the map
		r.expiry.Stop()
		o.closeIdle(r)
	}
}
