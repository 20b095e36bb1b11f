package quorum

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Node is one quorum node. With an empty directory it waits for init or restore; afterwards it is a Raft member.
type Node struct {
	cfg         Config
	logger      hclog.Logger
	incarnation fsm.UUID
	metrics     *metrics
	mux         *transport.Mux
	authorizer  rpc.Authorizer
	book        *transport.AddressBook
	client      peerClient

	// change serialises changes of the identity and the start of the member. It is a channel instead of a mutex,
	// because the holder does disk I/O and waiters must be able to cancel.
	change   chan struct{}
	identity *identity.Directory // guarded by change
	// staging admits one snapshot upload at a time.
	staging staging
	// positions and relays connect the brokers to a recovery.
	positions brokerPositions
	relays    relays
	opened    time.Time

	view       atomic.Pointer[view]
	member     atomic.Pointer[member] // nil before init, and while a recovery is prepared
	initServer atomic.Pointer[grpc.Server]
	saves      chan struct{} // semaphore for SaveSnapshot calls

	fatal chan *exit.Error // capacity 1: only the first error is kept
	wiped atomic.Pointer[wipedDisk]
	// joining says why an empty node has not joined yet. It is nil unless the node has asked to join.
	joining atomic.Pointer[string]

	wg      sync.WaitGroup
	closing sync.Once
	// stopping is closed when the node begins to stop.
	stopping chan struct{}
}

// wipedDisk records that a peer expected this empty node to have a different directory id.
type wipedDisk struct {
	directory string
	reported  time.Time
}

// wipedReportTTL makes a false report expire. Real members repeat theirs every few seconds.
const wipedReportTTL = time.Minute

// view is an immutable copy of the identity, for readers that do not hold Node.change.
type view struct {
	self      transport.PeerID
	key       *identity.Key // may be nil
	plan      *identity.Plan
	formatted bool
	// recovering is true while a former member has a prepared recovery.
	recovering bool
}

// Open starts a node and takes ownership of the listener. If the directory is initialised, Raft is running when Open
// returns. The error is an *exit.Error if the directory belongs to another node or is unsafe to use.
func Open(cfg Config, listener net.Listener) (*Node, error) {
	cfg = cfg.withDefaults()
	id, err := identity.Open(cfg.identityConfig())
	if err != nil {
		listener.Close()
		return nil, err
	}
	lock, err := id.WatchLock()
	if err != nil {
		return nil, errors.Join(err, listener.Close(), id.Close())
	}
	n := &Node{
		cfg: cfg, logger: cfg.Logger, identity: id, opened: time.Now(),
		incarnation: fsm.RandomUUID(rand.Reader),
		mux:         transport.NewMux(listener, cfg.Logger.Named("mux")),
		book:        &transport.AddressBook{Overrides: cfg.Peers, Bootstrap: cfg.Bootstrap},
		client:      peerClient{dial: cfg.TLS.PeerDialer(cfg.Dial)},
		change:      make(chan struct{}, 1),
		staging:     newStaging(),
		saves:       make(chan struct{}, savesMax),
		fatal:       make(chan *exit.Error, 1),
		stopping:    make(chan struct{}),
	}
	n.authorizer = rpc.NewAuthorizer(cfg.TLS, cfg.Access, n.Image, cfg.Logger)
	n.mux.UseTLS(cfg.TLS, n.authorizer.Audit())
	n.book.Registered, n.book.Added = n.registeredAddress, n.addedAddresses
	n.publish()
	if err := n.begin(); err != nil {
		n.Close()
		return nil, n.maybeRejoin(context.Background(), err)
	}
	n.wg.Go(func() {
		if err := n.mux.Serve(); err != nil {
			n.fail(exit.Broken("", "the quorum's listener failed: %w", err))
		}
	})
	n.wg.Go(func() { n.watchDataDir(lock) })
	return n, nil
}

// begin starts the member, or waits for init.
func (n *Node) begin() (err error) {
	if n.metrics, err = newMetrics(n); err != nil {
		return fmt.Errorf("register the node's metrics: %w", err)
	}
	if n.identity.Formatted() {
		return n.startMember()
	}
	if n.identity.Replacing() != nil {
		n.logger.Warn("node is waiting for a recovery", "reason", recoveryPending)
		n.awaitPlan()
		return nil
	}
	n.logger.Info("node is not initialised; waiting for `skiff quorum init`, or for `skiff quorum add`, `replace` or `recover`",
		"directory_id", n.identity.Self().Directory.String(), "address", n.mux.Addr().String())
	n.awaitPlan()
	if rejoin := n.identity.Rejoin(); n.cfg.AutoJoin || rejoin != nil {
		n.joining.Store(new("looking for the active controller"))
		n.wg.Go(newJoiner(n, rejoin).run)
	}
	return nil
}

// awaitPlan serves without Raft until a plan is committed.
func (n *Node) awaitPlan() {
	n.mux.HandleRaft(n.refuseRaft)
	n.initServer.Store(n.serveUnformatted())
}

// startMember starts Raft and the services. The caller holds change, or is Open.
func (n *Node) startMember() error {
	m, err := openMember(n)
	if err != nil {
		return err
	}
	n.member.Store(m)
	m.run()
	return nil
}

// Run waits until ctx is done, then transfers leadership and stops the node. After a fatal error it stops early and
// returns an *exit.Error.
func (n *Node) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return n.stop(true)
	case stop := <-n.fatal:
		n.logger.Error(stop.Cause, "fix", stop.Fix, "exit_code", stop.Code)
		if err := n.stop(false); err != nil {
			n.logger.Error("the node did not stop cleanly", "error", err)
			return stop
		}
		return n.maybeRejoin(ctx, stop)
	}
}

// Close stops the node without handing over leadership.
func (n *Node) Close() error { return n.stop(false) }

// stop runs once; later calls do nothing.
func (n *Node) stop(handOver bool) (err error) {
	n.closing.Do(func() { err = n.shutdown(handOver) })
	return err
}

// shutdown stops the node. It closes the port before it waits for the store, so that peers can fail over without delay.
func (n *Node) shutdown(handOver bool) error {
	close(n.stopping)
	n.change <- struct{}{} // wait for a running commit and block new ones
	var errs []error
	if m := n.member.Load(); m != nil {
		if handOver {
			m.transfers.handOver()
		}
		m.disconnect()
	}
	if server := n.initServer.Load(); server != nil {
		server.Stop()
	}
	errs = append(errs, ignoreClosed(n.mux.Close()))
	n.wg.Wait()
	if m := n.member.Load(); m != nil {
		errs = append(errs, m.stop())
	}
	errs = append(errs, n.identity.Close())
	return errors.Join(errs...)
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// fail makes Run stop the node. Only the first error is reported.
func (n *Node) fail(stop *exit.Error) {
	select {
	case n.fatal <- stop:
	default:
	}
}

// exclusively runs do with change held and then publishes the identity.
func (n *Node) exclusively(ctx context.Context, do func() error) error {
	select {
	case n.change <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-n.change }()
	err := do()
	n.publish()
	return err
}

// publish copies the node's identity into n.view for concurrent readers, and the voters' addresses into the address
// book.
func (n *Node) publish() {
	id := n.identity
	n.view.Store(&view{self: id.Self(), key: id.Key(), plan: id.Plan(), formatted: id.Formatted(), recovering: id.Replacing() != nil})
	if id.Formatted() {
		n.book.SetInitial(id.Plan().Addresses())
	} else if old := id.Replacing(); old != nil {
		n.book.SetInitial(old.Addresses())
	}
}

// refuseRaft rejects Raft connections before init, because a node with an empty log would vote for any candidate. If
// the peer expects another directory id, this node's disk has been wiped.
func (n *Node) refuseRaft(conn net.Conn) error {
	defer conn.Close()
	err := transport.AcceptHandshake(conn, func(p transport.Preamble) transport.Response {
		self := n.view.Load().self
		if p.To.NodeID == self.NodeID && p.To.Directory != self.Directory {
			n.reportWiped(p, self)
		}
		return transport.Response{
			Result: transport.Unformatted, Self: self,
			Refusal: fmt.Sprintf("this node (%s) is not initialised", self),
		}
	})
	if transport.IsRefused(err, transport.Unformatted) {
		return nil // expected before init, so not worth logging
	}
	return err
}

// reportWiped records and logs that the disk was wiped. The node does not exit, because a restart would not help.
func (n *Node) reportWiped(p transport.Preamble, self transport.PeerID) {
	previous := n.wiped.Swap(&wipedDisk{directory: p.To.Directory.String(), reported: time.Now()})
	if previous.recent() || n.cfg.AutoJoin || n.joining.Load() != nil {
		return
	}
	n.logger.Error("disk was wiped or replaced; this node does not vote", "cluster_id", p.ClusterID,
		"directory_id", self.Directory.String(), "expected_directory_id", p.To.Directory.String(),
		"peer", p.From.String(), "fix", transport.LostDisk(self.NodeID))
}

// recent reports whether the report is still valid. w may be nil.
func (w *wipedDisk) recent() bool { return w != nil && time.Since(w.reported) < wipedReportTTL }

// wipedDirectory returns the directory id that peers expect this empty node to have, or "".
func (n *Node) wipedDirectory() string {
	if w := n.wiped.Load(); w.recent() {
		return w.directory
	}
	return ""
}

// registeredAddress implements [transport.AddressBook.Registered].
func (n *Node) registeredAddress(peer transport.PeerID) (string, bool) {
	if m := n.member.Load(); m != nil {
		return m.peers.registeredAddress(peer)
	}
	return "", false
}

// addedAddresses returns the addresses at which the current voters joined. A recovery may run on such a voter, and this
// node must then believe it. A target that does not vote yet has proved nothing.
func (n *Node) addedAddresses() (addresses []string) {
	m := n.member.Load()
	if m == nil {
		return nil
	}
	for v := range m.machine.image.Load().QuorumVoters() {
		if m.raft.committed.votes(transport.PeerID{NodeID: v.ID, Directory: v.DirectoryID}) {
			addresses = append(addresses, v.Address)
		}
	}
	return addresses
}

// Image returns the node's image, or nil before init. It may lag behind the leader's.
func (n *Node) Image() *fsm.Image {
	if m := n.member.Load(); m != nil {
		return m.machine.image.Load()
	}
	return nil
}

// Addr is the address that the node listens on.
func (n *Node) Addr() net.Addr { return n.mux.Addr() }

// drain gracefully stops the pre-init server in the background, so that the Commit call can still respond.
func (n *Node) drain(server *grpc.Server) {
	const grace = 5 * time.Second
	n.wg.Go(func() {
		timer := time.AfterFunc(grace, server.Stop)
		defer timer.Stop()
		server.GracefulStop()
	})
}

// Loop returns the node's controller loop, whether active or not. It is nil before init.
func (n *Node) Loop() *active.Loop {
	if m := n.member.Load(); m != nil {
		return m.loop
	}
	return nil
}
