package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/loglimit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/archive"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/exit"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// member is an initialised node: Raft, the fold, the active controller and who serves them.
type member struct {
	node   *Node
	cfg    Config
	logger hclog.Logger
	self   transport.PeerID
	plan   *identity.Plan

	store     *raftstore.Store
	entries   raft.LogStore // the log in store, behind a cache of the newest entries; Raft's and ours
	machine   *stateMachine
	acked     *transport.Acknowledged
	layer     *transport.Layer
	network   *transport.Network
	raft      *raft.Raft
	ending    raft.Future // set by disconnect
	registrar *registrar
	feed      *feed.Feed
	loop      *active.Loop
	proposer  *proposer
	snaps     *snapshotter
	archive   *archive.Archive // nil if none is kept
	history   *nodeHistory
	failover  *fastFailover
	space     *diskSpace
	// observers notes how far the brokers are.
	observers *rpc.Observers
	server    *grpc.Server
	metrics   *metrics
	// hints are addresses in the log that the image has not got to yet; nil before they are needed.
	hints atomic.Pointer[map[transport.PeerID]loggedAddress]
	// transferDeadline is when the latest leadership transfer must be over; nil before the first.
	transferDeadline atomic.Pointer[time.Time]
	// digestVersion is the latest result of negotiateDigestVersion.
	digestVersion atomic.Int32
	// frozen wakes followLeadership when the image freezes.
	frozen signal
	// superseded is set when a lineage that replaced this node's was confirmed.
	superseded atomic.Bool
	// successorHint wakes confirmSuccessor.
	successorHint signal
	// unconfirmed bounds the log lines about successors at addresses that only the metadata has.
	unconfirmed loglimit.Limiter
	// stall is the operation of the store that takes too long; nil while the disk answers.
	stall atomic.Pointer[raftstore.Operation]

	// serving is set while Raft messages can be taken; lastIndex stands for Raft's before it runs.
	serving   atomic.Bool
	lastIndex uint64

	ctx    context.Context //nolint:containedctx // ends with the member; its goroutines share it
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// openMember opens the node's store and starts Raft on it. When it fails everything it opened is closed.
func openMember(n *Node) (*member, error) {
	id := n.identity
	m := &member{
		node: n, cfg: n.cfg, logger: n.logger, self: id.Self(), plan: id.Plan(),
		metrics: n.metrics, acked: transport.NewAcknowledged(),
		feed: feed.New(n.cfg.feed), proposer: newProposer(), frozen: make(signal, 1),
		successorHint: make(signal, 1),
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.machine = m.newMachine()
	m.registrar = newRegistrar(m)
	m.failover, m.space = newFastFailover(m), &diskSpace{m: m}
	m.loop = active.New(m.loopConfig())
	m.archive = m.newArchive()
	m.history, m.observers = newNodeHistory(m), rpc.NewObservers()
	if err := m.openStore(id.StorePin()); err != nil {
		m.cancel()
		return nil, err
	}
	if err := m.openRaft(); err != nil {
		m.cancel()
		if m.network != nil {
			m.network.Close()
		}
		m.store.Close()
		return nil, err
	}
	return m, nil
}

func (m *member) newMachine() *stateMachine {
	return &stateMachine{
		logger:    m.logger,
		clusterID: m.plan.ClusterID,
		lineage:   m.plan.LineageID(),
		published: m.feed.Publish,
		observed:  func(r fsm.Result, e *metadatav1.Envelope) { m.loop.Observe(r, e) },
		restored: func(img *fsm.Image) {
			m.feed.Reset(img)
			m.loop.Restored()
		},
		froze:          m.frozen.set,
		beforeSnapshot: func() error { return m.history.syncBeforeSnapshot() },
	}
}

func (m *member) loopConfig() active.Config {
	return active.Config{
		NodeID: m.self.NodeID, DirectoryID: m.self.Directory, IncarnationID: m.node.incarnation,
		Log: m.log(), Depth: max(m.cfg.depth, raftstore.EntriesInFlight), Image: m.machine.image.Load, Env: m.env,
		Registration:   m.registrar.own,
		VerifyLeader:   m.verifyLeader,
		Voters:         m.voterIDs,
		DigestVersion:  func() fsm.DigestVersion { return fsm.DigestVersion(m.digestVersion.Load()) },
		SessionTimeout: m.cfg.SessionTimeout,
		Dial:           m.dialBroker,
		Logger:         m.logger.Named("active"),

		BalanceInterval:    m.cfg.BalanceInterval,
		TokenCheckInterval: m.cfg.TokenCheckInterval,
	}
}

// log is the loop's way into Raft.
func (m *member) log() active.Log {
	if m.cfg.log != nil {
		return m.cfg.log(m.proposer)
	}
	return m.proposer
}

// env is what a decision may know besides image and request.
func (m *member) env() *controller.Env {
	limits := controller.DefaultLimits()
	limits.RecoveryElectionWait = m.cfg.RecoveryWait
	return &controller.Env{
		Now:      time.Now(),
		Rand:     rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		Limits:   limits,
		Defaults: m.cfg.Defaults,
	}
}

func (m *member) openStore(pin raftstore.Pin) (err error) {
	m.store, err = raftstore.Open(raftstore.Options{
		DataDir: m.cfg.DataDir, Pin: pin, Wrap: m.cfg.disk, Logger: libraryLogger(m.logger.Named("store")),
		OnFailure: func(err error) { m.node.fail(diskFailed(err)) },
	})
	return err
}

func (m *member) openRaft() error {
	snapshots, err := raftstore.OpenSnapshots(m.cfg.DataDir, libraryLogger(m.logger.Named("snapshot")))
	if err != nil {
		return err
	}
	state, err := m.store.Preflight(snapshots, m.self, m.logger)
	if err != nil {
		return err
	}
	m.lastIndex = state.LastIndex
	m.snaps = newSnapshotter(m, state.Snapshot)
	snapshots.Completed = m.snapshotCompleted
	m.store.OnAppend = func(took time.Duration, bytes int) {
		m.metrics.appended(took, bytes)
		m.snaps.wake()
	}
	if m.entries, err = raft.NewLogCache(logCacheEntries, m.store); err != nil {
		return fmt.Errorf("make the log cache: %w", err)
	}
	m.connect()
	if err := m.startRaft(snapshots); err != nil {
		return err
	}
	m.network.RetryAppendsWhile(m.replicatesTo)
	m.network.SetBlockedOnDisk(m.blockedOnDisk)
	return nil
}

// connect makes Raft's way to its peers.
func (m *member) connect() {
	gate := &transport.Gate{Self: m.self, Handshake: m.standing, Acked: m.acked, Members: m.members}
	m.layer = transport.NewLayer(gate, m.node.book, m.cfg.Dial)
	m.layer.OnRefused(m.exitIfWrongCluster)
	m.layer.OnSuperseded(m.supersede)
	m.layer.OnSuccessorHint(m.successorHint.set)
	m.layer.OnLost(m.failover.connectionLost)
	m.store.Silence = m.layer.Silence
	m.network = transport.NewNetwork(m.layer, libraryLogger(m.logger.Named("raft")))
	m.network.OnStuck(m.snaps.behind.set)
}

// startRaft starts Raft on a goroutine of its own, because Raft writes its term first, and the guard ends the goroutine that
// cannot write a term.
func (m *member) startRaft(snapshots raft.SnapshotStore) (err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		config := m.cfg.raftConfig(m.self, libraryLogger(m.logger.Named("raft")))
		m.raft, err = raft.NewRaft(config, m.machine, m.entries, m.store, snapshots, m.network)
	}()
	<-done
	if failed := m.store.Err(); failed != nil {
		return diskFailed(failed)
	}
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	return nil
}

// diskFailed ends a node whose store cannot be written.
func diskFailed(err error) *exit.Error {
	return exit.Broken("free space on the disk or repair it; the node can be started again when its disk can be written", "%w", err)
}

// run starts everything above Raft, opens the port to peers, and returns.
func (m *member) run() {
	m.proposer.start(m.raft, m.exitIfTransferStuck)
	m.snaps.offset = m.machine.image.Load().NextOffset()
	m.server = m.newServer()
	listener := m.node.mux.GRPC()
	m.wg.Go(func() { m.serve(listener) })
	m.wg.Go(m.runController)
	m.wg.Go(m.followLeadership)
	m.wg.Go(m.failover.run)
	m.wg.Go(m.confirmSuccessor)
	m.wg.Go(m.watchStore)
	m.wg.Go(m.space.run)
	m.wg.Go(m.registrar.run)
	m.wg.Go(m.failover.locateLeader)
	m.wg.Go(m.snaps.run)
	if m.archive != nil {
		m.wg.Go(func() { m.archive.Run(m.ctx) })
	}
	m.history.start()
	m.serving.Store(true)
	m.node.mux.HandleRaft(m.layer.Admit)
	m.logger.Info("this node is a member of the quorum", "raft_id", m.self.String(), "cluster_id", m.plan.ClusterID,
		"lineage", m.plan.LineageID().String(), "address", m.node.mux.Addr().String(), "metadata_offset", m.machine.image.Load().AppliedOffset())
}

func (m *member) serve(listener net.Listener) {
	if err := m.server.Serve(listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		m.node.fail(exit.Broken("", "the gRPC server failed: %w", err))
	}
}

// runController runs the active controller's loop. It ends early only when a committed entry does not fold here (I3).
func (m *member) runController() {
	if err := m.loop.Run(m.ctx); err != nil {
		m.node.fail(exit.Broken("the image is kept as it is; `skiff log dump DIRECTORY` shows the entry", "this node cannot lead: %w", err))
	}
}

// exitIfWrongCluster ends the node when so many voters belong to one other cluster that no quorum of this one can ever be:
// this node was given their addresses, or the volume of another cluster. As long as a quorum is possible the strangers
// may be the ones in the wrong place, and the node goes on.
func (m *member) exitIfWrongCluster(problems map[transport.PeerID]transport.Problem) {
	strangers := map[string]int{}
	voters := 0
	for _, s := range m.servers() {
		voters++
		peer, err := transport.ParsePeerID(string(s.ID))
		if err != nil {
			continue
		}
		var refused *transport.RefusedError
		if errors.As(problems[peer].Err, &refused) && refused.Result == transport.WrongCluster && m.node.book.IsGiven(refused.Address) {
			strangers[refused.Theirs.ClusterID]++
		}
	}
	for other, n := range strangers {
		if voters-n < voters/2+1 {
			m.node.fail(exit.Refused("correct the addresses of the other voters (--peer), or mount the volume that belongs to their cluster",
				"%s says that this node belongs to cluster %s, but %d of its %d voters are reached at nodes of cluster %s",
				filepath.Join(m.cfg.DataDir, identity.MetaFile), m.plan.ClusterID, n, voters, other))
		}
	}
}

// standing is what this node says of itself in a handshake.
func (m *member) standing() (transport.Handshake, bool) {
	s := transport.Handshake{ClusterID: m.plan.ClusterID, Lineage: m.plan.LineageID(), LastIndex: m.lastIndex}
	if img := m.machine.image.Load(); img != nil {
		lineage := img.Lineage()
		s.Lineage, s.Ancestors, s.Claimed = lineage.ID, lineage.Ancestors, img.ClaimOffset() >= 0
	}
	if !m.serving.Load() {
		return s, false
	}
	s.LastIndex = m.raft.LastIndex()
	return s, true
}

// members is what this node's log says about the members of the quorum. The commit index is read first, so that the
// configuration is at least as new.
func (m *member) members() transport.Members {
	commit, servers := m.raft.CommitIndex(), m.servers()
	return transport.Members{CommitIndex: commit, Has: func(p transport.PeerID) bool {
		return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == p.ServerID() })
	}}
}

// failFrozen ends a leader whose image is frozen; a follower stays up for doctor.
func (m *member) failFrozen(err error) {
	m.node.fail(exit.Broken("another node leads now; `skiff log dump DIRECTORY` shows the entry on this one", "this node leads and its image is frozen: %w", err))
}

// Bounds of stopping: what does not end by then is left behind.
const (
	stopTimeout = 10 * time.Second
	// stalledStopTimeout is that of a node whose store does not answer: there is nothing to wait for.
	stalledStopTimeout = time.Second
)

// disconnect ends the member for everybody outside: the controller, Raft and its connections.
func (m *member) disconnect() {
	m.serving.Store(false)
	m.cancel()
	if m.server != nil {
		m.server.Stop()
	}
	m.layer.Close()
	m.ending = m.raft.Shutdown()
	m.network.Close()
	m.network.CloseStreams()
}

// stop answers everybody inside who still waits and closes the store, after disconnect. What hangs in the store is
// left behind, with the store open: another process must not use it before the last write of this one has ended.
func (m *member) stop() error {
	timeout := stopTimeout
	if m.stall.Load() != nil {
		timeout = stalledStopTimeout
	}
	done := make(chan error, 1)
	go func() {
		m.wg.Wait()
		m.proposer.close()
		m.ending.Error() //nolint:errcheck // it is always nil
		done <- m.store.Close()
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("raft did not stop within %s; its store is still open", timeout)
	}
}

// sleep pauses; false means that the member stops.
func (m *member) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-m.ctx.Done():
		return false
	}
}
