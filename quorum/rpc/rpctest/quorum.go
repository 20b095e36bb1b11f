package rpctest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/loglimit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/rpc"
)

// Options configures a Quorum. Zero values select the defaults.
type Options struct {
	// Nodes is the number of nodes, 3 by default.
	Nodes int
	// Depth is the number of entries in flight.
	Depth int
	// SessionTimeout of brokers, 2 s by default.
	SessionTimeout time.Duration
	// Feed bounds the feed of every node.
	Feed feed.Options
	// Defaults of the controller; Kafka's own by default.
	Defaults *controller.Defaults
	// Image is the initial image of every node. The default is an empty cluster.
	Image *fsm.Image
	// Probe dials brokers. If it is nil, they are not probed.
	Probe func(ctx context.Context, address string) (net.Conn, error)
	// LogDelay is how long an entry waits before it is appended.
	LogDelay time.Duration
	// Now is the clock of the nodes, time.Now by default.
	Now func() time.Time
	// Logger may be nil.
	Logger hclog.Logger
}

// Quorum is a set of nodes that share one log.
type Quorum struct {
	tb     testing.TB
	opts   Options
	cancel context.CancelFunc
	wg     sync.WaitGroup

	// mu guards the following. It is never held across a blocking call.
	mu     sync.Mutex
	nodes  []*Node
	leader int // index of the node that leads, -1 for none
	term   uint64
	log    []entry
}

// entry of the shared log.
type entry struct {
	term uint64
	data []byte
}

// New starts a quorum without a leader. It is closed at the end of the test; in a bubble, call Close before the bubble
// ends.
func New(tb testing.TB, opts Options) *Quorum {
	tb.Helper()
	if opts.Nodes == 0 {
		opts.Nodes = 3
	}
	if opts.Logger == nil {
		opts.Logger = hclog.NewNullLogger()
	}
	if opts.Now == nil {
		opts.Now = time.Now
	}
	if opts.Defaults == nil {
		d := controller.KafkaDefaults()
		opts.Defaults = &d
	}
	if opts.Image == nil {
		opts.Image = newCluster(tb)
	}
	ctx, cancel := context.WithCancel(context.Background())
	q := &Quorum{tb: tb, opts: opts, cancel: cancel, leader: -1}
	for i := range opts.Nodes {
		q.nodes = append(q.nodes, q.newNode(ctx, i, opts.Image))
	}
	tb.Cleanup(q.Close)
	return q
}

func newCluster(tb testing.TB) *fsm.Image {
	tb.Helper()
	img, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId:          fsm.UUID{0xc1}.String(),
		Lineage:            fsm.LineageID{Number: 1, UUID: fsm.UUID{0x11}}.Proto(),
		NextMetadataOffset: 1,
	})
	if err != nil {
		tb.Fatal(err)
	}
	return img
}

// Close stops everything. It may be called twice.
func (q *Quorum) Close() {
	q.cancel()
	for _, n := range q.nodes {
		n.stop()
	}
	q.wg.Wait()
}

// Addresses returns the addresses of all nodes.
func (q *Quorum) Addresses() []string {
	addrs := make([]string, len(q.nodes))
	for i, n := range q.nodes {
		addrs[i] = n.Addr
	}
	return addrs
}

// Node returns the i-th node.
func (q *Quorum) Node(i int) *Node { return q.nodes[i] }

// Dial connects to a node by its address.
func (q *Quorum) Dial(ctx context.Context, addr string) (net.Conn, error) {
	for _, n := range q.nodes {
		if n.Addr == addr {
			return n.currentListener().dial(ctx)
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "mem", Addr: memAddr(addr), Err: syscall.ECONNREFUSED}
}

// Lead makes the i-th node lead in a new term; -1 leaves the quorum without a leader. The node catches up first.
func (q *Quorum) Lead(i int) {
	q.mu.Lock()
	q.term++
	old := q.leader
	q.leader = i
	term := q.term
	if i >= 0 {
		q.nodes[i].held = false
		q.catchUp(q.nodes[i])
	}
	q.mu.Unlock()
	if old >= 0 && old != i {
		q.nodes[old].Loop.Leadership(false, term)
	}
	if i >= 0 {
		q.nodes[i].Loop.Leadership(true, term)
	}
}

// Leader returns the node that leads, or nil.
func (q *Quorum) Leader() *Node {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.leader < 0 {
		return nil
	}
	return q.nodes[q.leader]
}

// propose appends an entry and applies it everywhere, if the node leads.
func (q *Quorum) propose(n *Node, data []byte) active.Answer {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.leader < 0 || q.nodes[q.leader] != n {
		return active.Answer{Err: active.ErrNotAppended}
	}
	q.log = append(q.log, entry{term: q.term, data: data})
	var answer active.Answer
	for _, each := range q.nodes {
		if res, ok := q.catchUp(each); ok && each == n {
			answer.Result = res
		}
	}
	return answer
}

// catchUp applies what a node has not applied yet, and returns the last result.
func (q *Quorum) catchUp(n *Node) (fsm.Result, bool) {
	var last fsm.Result
	applied := false
	for !n.held && n.applied < len(q.log) {
		last = n.apply(q.log[n.applied])
		n.applied++
		applied = true
	}
	return last, applied
}

// Node is one quorum node.
type Node struct {
	ID   int32
	Addr string
	Loop *active.Loop
	Feed *feed.Feed
	// Observers records every heartbeat.
	Observers *rpc.Observers

	q          *Quorum
	image      atomic.Pointer[fsm.Image]
	contactAge atomic.Int64
	fault      atomic.Pointer[string]
	// applied and held are guarded by Quorum.mu.
	applied int
	held    bool

	// mu guards the following.
	mu       sync.Mutex
	listener *listener
	server   *grpc.Server
}

func (q *Quorum) newNode(ctx context.Context, i int, img *fsm.Image) *Node {
	n := &Node{ID: int32(101 + i), Addr: fmt.Sprintf("c%d:9093",
		i+1), q: q, Feed: feed.New(q.opts.Feed), Observers: rpc.NewObservers()}
	n.image.Store(img)
	n.Feed.Reset(img)
	rnd := rand.New(rand.NewPCG(uint64(i), 7))
	n.Loop = active.New(active.Config{
		NodeID: n.ID, DirectoryID: fsm.UUID{byte(i), 1}, IncarnationID: fsm.UUID{byte(i), 2},
		Depth: q.opts.Depth, Dial: q.opts.Probe, Log: nodeLog{n}, Image: n.Image,
		SessionTimeout: q.opts.SessionTimeout, Logger: q.opts.Logger.Named(n.Addr),
		Env: func() *controller.Env {
			return &controller.Env{Now: q.opts.Now(), Rand: rnd, Limits: controller.DefaultLimits(), Defaults: *q.opts.Defaults}
		},
	})
	n.Start()
	q.wg.Go(func() {
		if err := n.Loop.Run(ctx); err != nil {
			q.tb.Errorf("%s: %v", n.Addr, err)
		}
	})
	return n
}

// Start starts the node's server. It also restarts a killed node.
func (n *Node) Start() {
	server := grpc.NewServer(rpc.ServerOptions(n.Image, loglimit.NewPanics(nil), rpc.Authorizer{})...)
	rpc.RegisterServices(server,
		rpc.Deps{
			Loop: n.Loop, Feed: n.Feed, Image: n.Image, Node: view{n}, Observers: n.Observers,
			TokenSecret: n.q.opts.Defaults.Tokens.SecretKey, Logger: n.q.opts.Logger.Named(n.Addr),
		})
	quorumv1.RegisterQuorumServiceServer(server, statusService{n: n})
	l := newListener(n.Addr)
	n.mu.Lock()
	n.listener, n.server = l, server
	n.mu.Unlock()
	n.q.wg.Go(func() { _ = server.Serve(l) }) // returns when the listener closes
}

// Listen also serves the node on a real TCP port, for benchmarks, and returns host:port. The port stays open until Kill
// or the end of the test.
func (n *Node) Listen() string {
	n.q.tb.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		n.q.tb.Fatal(err)
	}
	n.mu.Lock()
	server := n.server
	n.mu.Unlock()
	n.q.wg.Go(func() { _ = server.Serve(l) }) // returns when the listener closes
	return l.Addr().String()
}

// Kill closes the node's connections and refuses new ones, like a dead process. The node still applies entries.
func (n *Node) Kill() { n.stop() }

func (n *Node) stop() {
	n.mu.Lock()
	server, l := n.server, n.listener
	n.mu.Unlock()
	_ = l.Close() // never fails
	server.Stop()
}

func (n *Node) currentListener() *listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.listener
}

// Blackhole sets whether all data to and from the node is dropped.
func (n *Node) Blackhole(on bool) { n.currentListener().blackhole.Store(on) }

// Hold stops or resumes the application of entries on the node.
func (n *Node) Hold(on bool) {
	n.q.mu.Lock()
	defer n.q.mu.Unlock()
	n.held = on
	n.q.catchUp(n)
}

// SetContactAge sets the time since leader contact that the node reports.
func (n *Node) SetContactAge(d time.Duration) { n.contactAge.Store(int64(d)) }

// SetFault makes the node report a frozen image. An empty string clears the fault.
func (n *Node) SetFault(fault string) { n.fault.Store(&fault) }

// Image returns the node's applied image.
func (n *Node) Image() *fsm.Image { return n.image.Load() }

// apply folds one entry as a quorum node does.
func (n *Node) apply(e entry) fsm.Result {
	env, err := fsm.DecodeEnvelope(e.data)
	if err != nil {
		n.q.tb.Errorf("%s: %v", n.Addr, err)
		return fsm.Result{Outcome: fsm.Broken, Err: err}
	}
	img := n.Image()
	res := fsm.Apply(img, fsm.Entry{Envelope: env, ControllerEpoch: img.EpochBase() + int64(e.term)})
	if res.Outcome == fsm.Broken || res.Alarm != nil {
		n.q.tb.Errorf("%s: entry does not fold: %v, %v", n.Addr, res.Err, res.Alarm)
	}
	if res.Outcome == fsm.Applied {
		n.image.Store(res.Image)
		n.Feed.Publish(&controllerv1.EntryApplied{
			FirstMetadataOffset: res.FirstOffset, ControllerEpoch: res.ControllerEpoch, Envelope: e.data,
		}, res.Image)
	}
	n.Loop.Observe(res, env)
	return res
}

// nodeLog implements active.Log.
type nodeLog struct{ n *Node }

// Propose commits the entry after LogDelay if the node is the leader.
func (l nodeLog) Propose(data []byte, _ time.Duration) <-chan active.Answer {
	answer := make(chan active.Answer, 1)
	propose := func() { answer <- l.n.q.propose(l.n, data) }
	if delay := l.n.q.opts.LogDelay; delay > 0 {
		time.AfterFunc(delay, propose)
	} else {
		propose()
	}
	return answer
}

// view implements rpc.NodeView.
type view struct{ n *Node }

// LeaderContactAge is 0 on the leader, and otherwise what the test has set.
func (v view) LeaderContactAge() time.Duration {
	if v.n.q.Leader() == v.n {
		return 0
	}
	return time.Duration(v.n.contactAge.Load())
}

// ActiveController is the leader's address.
func (v view) ActiveController() string {
	if leader := v.n.q.Leader(); leader != nil {
		return leader.Addr
	}
	return ""
}

// Fault is what the test has set.
func (v view) Fault() string {
	if f := v.n.fault.Load(); f != nil {
		return *f
	}
	return ""
}

// statusService implements the part of QuorumService that clients use to find the active controller.
type statusService struct {
	quorumv1.UnimplementedQuorumServiceServer
	n *Node
}

// Status reports whether the node is the active controller, and which node is.
func (s statusService) Status(context.Context, *quorumv1.StatusRequest) (*quorumv1.StatusResponse, error) {
	v, img := view{s.n}, s.n.Image()
	leaderID := int32(-1)
	if leader := s.n.q.Leader(); leader != nil {
		leaderID = leader.ID
	}
	var voters []*quorumv1.Voter
	for _, n := range s.n.q.nodes {
		voters = append(voters, &quorumv1.Voter{NodeId: n.ID, Address: n.Addr})
	}
	return &quorumv1.StatusResponse{
		Voters: voters,
		NodeId: s.n.ID, LeaderId: leaderID, Active: s.n.Loop.Active(),
		ActiveController: v.ActiveController(), Frozen: v.Fault(),
		NextMetadataOffset: img.NextOffset(), ControllerEpoch: img.ControllerEpoch(),
		LeaderContactAgeMs: v.LeaderContactAge().Milliseconds(),
	}, nil
}
