package transactions

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// clientPrefix starts the client ids of the workload's producers. The proxy leaves other clients alone.
const clientPrefix = "transactions-"

const (
	frameBytesMax = 1 << 30
	// deliveryWait is how long a writer waits for the effect of a late request. It is far below the transaction timeout.
	deliveryWait = 300 * time.Millisecond
	// responseWait is how long the connection of a late request stays open. A broker may drop the request when it closes.
	responseWait = 5 * time.Second
	// verificationDelayMax is below the second for which a leader waits for a verification.
	verificationDelayMax = 300 * time.Millisecond
	// firstVerification is the version from which only brokers send AddPartitionsToTxn.
	firstVerification = 4
	verification      = "verification"
)

// firstTV2 has the first version of each request that belongs to TV2.
var firstTV2 = map[kmsg.Key]int16{kmsg.Produce: 12, kmsg.TxnOffsetCommit: 5, kmsg.EndTxn: 5}

// Dial opens a connection to host:port.
type Dial func(ctx context.Context, address string) (net.Conn, error)

// Proxy relays Kafka connections, and disturbs a share of the requests of transactions:
//
//   - It holds a request and closes the sender's connection, so that the sender retries. The broker's connection stays
//     open, and gets the request during a later transaction of the same producer. If the producer has turned to
//     another coordinator meanwhile, the end of the connection follows the request, as in TCP
//     (docs/internals/design/coordinators.md#late-requests).
//   - It drops a response and closes the connection, so that the sender repeats a request that was executed.
//   - It delays the response to a verification, so that the transaction can end before the leader appends.
//
// A network can do each of these. The proxy never changes, repeats or reorders the bytes of a connection.
type Proxy struct {
	// mu guards the following.
	mu     sync.Mutex
	random *rand.Rand
	// oneIn is the share of the requests that are disturbed; 0 means none.
	oneIn   int
	held    []*heldRequest
	starved map[string]bool
	// quitting has the transactional ids for which every verification is slow.
	quitting []string
	counts   map[string]int
}

// heldRequest is a request that waits for a later transaction.
type heldRequest struct {
	link  *link
	frame []byte
	kind  string
	since time.Time
	// client is the sender's client id. A request with markers has their producerIDs instead.
	client      string
	producerIDs []int64
	// coordinator is the result of coordinatorOf. moved is set once the client has looked for it at another broker.
	coordinator string
	moved       bool
}

// NewProxy returns a proxy that disturbs one in oneIn requests, or none if that is 0.
func NewProxy(seed uint64, oneIn int) *Proxy {
	return &Proxy{random: rand.New(rand.NewPCG(seed, 0)), oneIn: oneIn, starved: map[string]bool{}, counts: map[string]int{}}
}

// Wrap returns a Dial whose connections pass through the proxy.
func (p *Proxy) Wrap(dial Dial) Dial {
	return func(ctx context.Context, address string) (net.Conn, error) {
		broker, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		near, far := net.Pipe()
		p.relay(far, broker, address)
		return pipe{near}, nil
	}
}

// Serve relays the connections of a listener to the broker at address, until the listener is closed.
func (p *Proxy) Serve(l net.Listener, address string) {
	for {
		sender, err := l.Accept()
		if err != nil {
			return
		}
		// The dial is not concurrent, because the broker must accept connections in the order in which they were made.
		if broker, err := net.DialTimeout("tcp", address, time.Second); err == nil {
			p.relay(sender, broker, address)
		} else {
			sender.Close()
		}
	}
}

// Starve drops the responses of a broker to its followers, until the returned function is called. Clients, markers and
// verifications still reach it, so it collects records that a kill will lose.
func (p *Proxy) Starve(address string) (end func()) {
	set := func(starved bool) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.starved[address] = starved
	}
	set(true)
	return func() { set(false) }
}

// delayVerifications delays all verifications of a transactional id, until the returned function is called.
func (p *Proxy) delayVerifications(id string) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.quitting = append(p.quitting, id)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.quitting = slices.DeleteFunc(p.quitting, func(other string) bool { return other == id })
	}
}

func (p *Proxy) isStarved(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.starved[address]
}

// Counts returns how often each disturbance happened, for example "late EndTxn TV1".
func (p *Proxy) Counts() map[string]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.counts)
}

func (p *Proxy) count(what string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[what]++
}

// kindOf names a request that the proxy may disturb, and returns "" for any other.
func kindOf(h wire.RequestHeader) string {
	key := kmsg.Key(h.Key)
	first, differs := firstTV2[key]
	switch {
	case key == kmsg.WriteTxnMarkers:
		return key.Name()
	case key == kmsg.AddPartitionsToTxn && h.Version >= firstVerification:
		return verification
	case !strings.HasPrefix(h.ClientID, clientPrefix):
		return ""
	case key == kmsg.InitProducerID, key == kmsg.AddPartitionsToTxn, key == kmsg.AddOffsetsToTxn:
		return key.Name()
	case differs && h.Version >= first:
		return fmt.Sprint(key.Name(), " ", TV2)
	case differs:
		return fmt.Sprint(key.Name(), " ", TV1)
	}
	return ""
}

// coordinatorOf returns the kind of coordinator that serves a request of TV1, and "" for any other request.
func coordinatorOf(h wire.RequestHeader) string {
	switch key := kmsg.Key(h.Key); {
	case !strings.HasPrefix(h.ClientID, clientPrefix):
	case key == kmsg.TxnOffsetCommit && h.Version < firstTV2[key]:
		return "group"
	case key == kmsg.EndTxn && h.Version < firstTV2[key], key == kmsg.AddPartitionsToTxn, key == kmsg.AddOffsetsToTxn:
		return "transaction"
	}
	return ""
}

// noteMoveLocked marks the held requests that the sender of h has sent to the same coordinator at another broker.
func (p *Proxy) noteMoveLocked(l *link, h wire.RequestHeader) {
	for _, r := range p.held {
		if r.coordinator != "" && r.client == h.ClientID && r.link.address != l.address && r.coordinator == coordinatorOf(h) {
			r.moved = true
		}
	}
}

// disturb decides the fate of a request. It reports whether it holds the request.
func (p *Proxy) disturb(l *link, frame []byte) bool {
	h, body, err := wire.ParseRequestHeader(frame)
	kind := kindOf(h)
	if err != nil { // the broker will refuse it
		return false
	}
	if kmsg.Key(h.Key) == kmsg.Fetch && !l.classified {
		l.classified = true
		l.follower.Store(isFromFollower(h, body))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.noteMoveLocked(l, h)
	aimed := kind == verification &&
		slices.ContainsFunc(p.quitting, func(id string) bool { return bytes.Contains(body, []byte(id)) })
	if kind == "" || p.oneIn == 0 || p.random.IntN(p.oneIn) != 0 && !aimed {
		return false
	}
	switch {
	case kind == verification:
		p.counts["slow verification"]++
		l.fate.Store(&fate{correlationID: h.CorrelationID, delay: time.Duration(p.random.Int64N(int64(verificationDelayMax)))})
	case p.random.IntN(4) == 0:
		p.counts["dropped response"]++
		l.fate.Store(&fate{correlationID: h.CorrelationID, drop: true})
	default:
		l.fate.Store(&fate{correlationID: h.CorrelationID, drop: true})
		p.held = append(p.held, &heldRequest{
			link: l, frame: frame, kind: kind, since: time.Now(), client: h.ClientID, producerIDs: markedProducers(h,
				body), coordinator: coordinatorOf(h),
		})
		return true
	}
	return false
}

func isFromFollower(h wire.RequestHeader, body []byte) bool {
	req := kmsg.NewPtrFetchRequest()
	req.Version = h.Version
	return wire.DecodeRequest(req, body) == nil && (req.ReplicaID >= 0 || req.ReplicaState.ID >= 0)
}

// markedProducers returns the producer ids of a WriteTxnMarkers request.
func markedProducers(h wire.RequestHeader, body []byte) (ids []int64) {
	req := &kmsg.WriteTxnMarkersRequest{Version: h.Version}
	if h.Key != req.Key() || wire.DecodeRequest(req, body) != nil {
		return nil
	}
	for _, m := range req.Markers {
		ids = append(ids, m.ProducerID)
	}
	return ids
}

// take removes the held requests that match, and returns them.
func (p *Proxy) take(match func(*heldRequest) bool) (taken []*heldRequest) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held = slices.DeleteFunc(p.held, func(r *heldRequest) bool {
		if !match(r) {
			return false
		}
		taken = append(taken, r)
		return true
	})
	return taken
}

// deliver sends some of a producer's requests that were held before its present transaction began.
func (p *Proxy) deliver(ctx context.Context, client string, producerID int64, began time.Time) {
	for _, r := range p.take(func(r *heldRequest) bool {
		return (r.client == client || slices.Contains(r.producerIDs, producerID)) &&
			!r.since.After(began) && p.random.IntN(2) == 0
	}) {
		if r.send(ctx) {
			p.count("late " + r.kind)
		}
	}
}

// calm ends the disturbances, and sends all held requests.
func (p *Proxy) calm(ctx context.Context) {
	var all sync.WaitGroup
	p.mu.Lock()
	p.oneIn = 0
	p.mu.Unlock()
	for _, r := range p.take(func(*heldRequest) bool { return true }) {
		all.Go(func() { r.send(ctx) })
	}
	all.Wait()
}

// send writes the request, and waits briefly for the broker's reaction.
// It reports whether the connection was still open.
func (r *heldRequest) send(ctx context.Context) bool {
	broker := r.link.broker
	if broker.SetDeadline(time.Now().Add(responseWait)) != nil || writeFrame(broker, r.frame) != nil {
		broker.Close()
		return false
	}
	if r.moved {
		broker.Close()
	}
	select {
	case <-r.link.ended:
	case <-time.After(deliveryWait):
	case <-ctx.Done():
	}
	return true
}

func writeFrame(c net.Conn, frame []byte) error {
	_, err := c.Write(append(binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(frame)), uint32(len(frame))), frame...))
	return err
}
