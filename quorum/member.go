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
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/loglimit"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/archive"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/rpc"
	"github.com/skiffmq/skiff/quorum/transport"
)

// member is the part of a Node that exists only after init: Raft, the state machine, the controller and their gRPC
// services.
type member struct {
	node   *Node
	cfg    Config
	logger hclog.Logger
	self   transport.PeerID
	plan   *identity.Plan

	store     *raftstore.Store
	entries   raft.LogStore // store with a cache of the newest entries; shared with Raft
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
	archive   *archive.Archive // nil if archiving is disabled
	history   *nodeHistory
	failover  *fastFailover
	space     *diskSpace
	// committed is Raft's committed configuration, and reconciler changes it.
	committed  committedConfiguration
	reconciler *reconciler
	// placeholder is true from a join until the leader's snapshot arrives. The image is empty in that time.
	placeholder atomic.Bool
	// observers tracks how far each broker has followed the metadata.
	observers *rpc.Observers
	server    *grpc.Server
	metrics   *metrics
	// hints holds peer addresses from unapplied entries. It is nil until readHints runs.
	hints atomic.Pointer[map[transport.PeerID]loggedAddress]
	// transferDeadline is when the latest leadership transfer must be over; nil before the first.
	transferDeadline atomic.Pointer[time.Time]
	// frozen wakes followLeadership when the image freezes.
	frozen signal
	// featuresChanged wakes storeLevel.
	featuresChanged signal
	// superseded is set once a restore is known to have replaced this quorum.
	superseded atomic.Bool
	// successorHint wakes confirmSuccessor.
	successorHint signal
	second        secondQuorum
	// brokerAhead wakes followLeadership when a broker reports metadata that the image lacks.
	brokerAhead signal
	// brokerReported wakes awaitBrokerPositions.
	brokerReported signal
	// entryLookups is the semaphore of hasOtherEntry, and lookupLog rate-limits its errors.
	entryLookups chan struct{}
	lookupLog    loglimit.Limiter
	// rolledBack holds the result of rollbackReason, or nil.
	rolledBack atomic.Pointer[string]
	// successorLog rate-limits the log lines about a successor.
	successorLog loglimit.Limiter
	// exclusionLog rate-limits the log lines about an unverified exclusion.
	exclusionLog loglimit.Limiter
	// stall is the store operation that is hanging, or nil.
	stall atomic.Pointer[raftstore.Operation]

	// serving is true while Raft accepts messages. Until then, handshakes report lastIndex.
	serving   atomic.Bool
	lastIndex uint64

	ctx    context.Context //nolint:containedctx // ends with the member; its goroutines share it
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// openMember opens the store and starts Raft. On failure it closes both.
func openMember(n *Node) (*member, error) {
	id := n.identity
	m := &member{
		node: n, cfg: n.cfg, logger: n.logger, self: id.Self(), plan: id.Plan(),
		metrics: n.metrics, acked: transport.NewAcknowledged(),
		feed: feed.New(n.cfg.feed), proposer: newProposer(), frozen: make(signal, 1),
		successorHint: make(signal, 1), brokerAhead: make(signal, 1), featuresChanged: make(signal, 1),
		brokerReported: make(signal, 1), entryLookups: make(chan struct{}, entryLookupsMax),
	}
	second, err := identity.ReadSecondQuorum(n.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	m.second.recorded.Store(second)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.machine = m.newMachine()
	m.registrar = newRegistrar(m)
	m.reconciler = newReconciler(m)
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
		observed: func(r fsm.Result, e *metadatav1.Envelope) {
			if r.Delta != nil && len(r.Delta.Security.Denials) > 0 { // before the controller responds
				m.node.applyDenials(r.Image)
				m.snaps.denials.set()
			}
			m.loop.Observe(r, e)
			if r.Delta != nil && len(r.Delta.Features) > 0 {
				m.featuresChanged.set()
			}
		},
		restored: func(img *fsm.Image) {
			if !m.placeholder.Load() { // the history would begin with the empty image
				m.feed.Reset(img)
			}
			m.node.applyDenials(img)
			m.loop.Restored()
			m.featuresChanged.set()
		},
		configured:     m.committed.store,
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
		Voters:         m.voterStates,
		SessionTimeout: m.cfg.SessionTimeout,
		Dial:           m.dialBroker,
		Logger:         m.logger.Named("active"),

		BalanceInterval:    m.cfg.BalanceInterval,
		TokenCheckInterval: m.cfg.TokenCheckInterval,
	}
}

// log returns the interface through which the controller proposes entries.
func (m *member) log() active.Log {
	if m.cfg.log != nil {
		return m.cfg.log(m.proposer)
	}
	return m.proposer
}

// env supplies the time, randomness and settings for one controller decision.
func (m *member) env() *controller.Env {
	limits := controller.DefaultLimits()
	limits.RecoveryElectionWait = m.cfg.RecoveryWait
	if m.cfg.UncleanRecoveryTimeout != 0 {
		limits.UncleanRecoveryTimeout = m.cfg.UncleanRecoveryTimeout
	}
	return &controller.Env{
		Now:      time.Now(),
		Rand:     rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		Limits:   limits,
		Defaults: m.cfg.Defaults,

		Certificates: m.node.certificates(),
	}
}

func (m *member) openStore(pin raftstore.Pin) (err error) {
	m.store, err = raftstore.Open(raftstore.Options{
		DataDir: m.cfg.DataDir, Pin: pin, Wrap: m.cfg.disk,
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
	snapshots.OnConfiguration = m.committed.store
	m.committed.store(state.Snapshot.ConfigurationIndex, state.Snapshot.Configuration)
	m.placeholder.Store(state.Snapshot.Term == raftstore.SeedTerm)
	m.store.OnAppend = func(took time.Duration, bytes int) {
		m.metrics.appended(took, bytes)
		m.snaps.wake()
	}
	if m.entries, err = raft.NewLogCache(logCacheEntries, m.store); err != nil {
		return fmt.Errorf("create the log cache: %w", err)
	}
	m.connect()
	if err := m.startRaft(snapshots); err != nil {
		return err
	}
	m.network.RetryAppendsWhile(m.replicatesTo)
	m.network.SetBlockedOnDisk(m.blockedOnDisk)
	return nil
}

// connect sets up Raft's transport.
func (m *member) connect() {
	gate := &transport.Gate{Self: m.self, Handshake: m.handshake, Acked: m.acked, Members: m.members}
	m.layer = transport.NewLayer(gate, m.node.book, m.cfg.Dial)
	m.layer.UseTLS(m.cfg.TLS)
	m.layer.OnRefused(m.exitIfWrongCluster)
	m.layer.OnSuperseded(m.supersede)
	m.layer.OnSuccessorHint(m.successorHint.set)
	m.layer.OnLost(m.failover.connectionLost)
	m.store.Silence = m.layer.Silence
	m.network = transport.NewNetwork(m.layer, libraryLogger(m.logger.Named("raft")))
	m.network.OnStuck(m.snaps.behind.set)
}

// startRaft calls raft.NewRaft on a separate goroutine. NewRaft writes the term, and Store.SetUint64 ends the calling
// goroutine if that fails.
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

// diskFailed returns the exit error for a failed write.
func diskFailed(err error) *exit.Error {
	return exit.Broken("free disk space or repair the disk, then restart the node", "%w", err)
}

// run starts the background goroutines and begins to accept Raft connections. It does not block.
func (m *member) run() {
	m.proposer.start(m.raft, m.exitIfTransferStuck)
	m.snaps.offset = m.machine.image.Load().NextOffset()
	m.server = m.newServer()
	listener := m.node.mux.GRPC()
	m.history.start() // before the controller, which a single voter becomes at once
	m.wg.Go(func() { m.serve(listener) })
	m.wg.Go(m.serveKafka)
	m.wg.Go(m.runController)
	m.wg.Go(m.followLeadership)
	m.wg.Go(m.failover.run)
	m.wg.Go(m.confirmSuccessor)
	m.wg.Go(m.watchStore)
	m.wg.Go(m.space.run)
	m.wg.Go(m.storeLevel)
	m.wg.Go(m.registrar.run)
	m.wg.Go(m.reconciler.run)
	m.wg.Go(m.failover.locateLeader)
	m.wg.Go(m.snaps.run)
	if m.archive != nil {
		m.wg.Go(func() { m.archive.Run(m.ctx) })
	}
	m.serving.Store(true)
	m.node.mux.HandleRaft(m.layer.Admit)
	m.logger.Info("quorum member started", "raft_id", m.self.String(), "cluster_id", m.plan.ClusterID,
		"lineage", m.plan.LineageID().String(), "address", m.node.mux.Addr().String(), "metadata_offset", m.machine.image.Load().AppliedOffset())
}

func (m *member) serve(listener net.Listener) {
	if err := m.server.Serve(listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		m.node.fail(exit.Broken("", "the gRPC server failed: %w", err))
	}
}

// runController runs the controller loop. The loop fails only if a committed entry cannot be applied (I3).
func (m *member) runController() {
	if err := m.loop.Run(m.ctx); err != nil {
		m.node.fail(exit.Broken("inspect the entry with `skiff log dump DIRECTORY`; it has not changed this node's metadata", "this node cannot lead: %w", err))
	}
}

// exitIfWrongCluster stops the node if it must have the wrong addresses or the wrong volume. That is the case when some
// voters respond from one other cluster, and the remaining voters are not a majority. If they still are, the mistake
// may be on the other nodes, so this one keeps running.
func (m *member) exitIfWrongCluster(problems map[transport.PeerID]transport.Problem) {
	strangers := map[string]int{}
	voters := 0
	for _, peer := range m.voters() {
		voters++
		var refused *transport.RefusedError
		if errors.As(problems[peer].Err, &refused) && refused.Result == transport.WrongCluster && m.node.book.IsGiven(refused.Address) {
			strangers[refused.Theirs.ClusterID]++
		}
	}
	for other, n := range strangers {
		if voters-n < voters/2+1 {
			m.node.fail(exit.Refused("correct the addresses of the other voters (--peer), or mount the volume that belongs to their cluster",
				"according to %s this node belongs to cluster %s, but %d of its %d voter addresses lead to cluster %s",
				filepath.Join(m.cfg.DataDir, identity.MetaFile), m.plan.ClusterID, n, voters, other))
		}
	}
}

// handshake returns this node's side of the transport handshake, and whether Raft is running.
func (m *member) handshake() (transport.Handshake, bool) {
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

// members returns the membership according to the local log. It reads the commit index first, so that the configuration
// is at least as new.
func (m *member) members() transport.Members {
	commit, servers := m.raft.CommitIndex(), m.servers()
	return transport.Members{CommitIndex: commit, Voters: m.voters(), Has: func(p transport.PeerID) bool {
		return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == p.ServerID() })
	}}
}

// failFrozen stops a leader with a frozen image. A follower keeps running, so that it can be diagnosed.
func (m *member) failFrozen(err error) {
	m.node.fail(exit.Broken("inspect the entry with `skiff log dump DIRECTORY`; the other nodes will elect a leader", "this node is the leader but its metadata is frozen: %w", err))
}

// How long stop waits for goroutines.
const (
	stopTimeout = 10 * time.Second
	// stalledStopTimeout applies if the disk hangs, when waiting is unlikely to help.
	stalledStopTimeout = time.Second
)

// disconnect stops the controller, the gRPC server and Raft, and closes their connections.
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

// stop waits for the goroutines and closes the store. Call disconnect first. On a timeout the store stays open and
// locked, because a hanging write could still land after another process has opened it.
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

// sleep waits for d. It returns false if the member stops first.
func (m *member) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-m.ctx.Done():
		return false
	}
}
