package quorum

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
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
// services. It creates the parts, connects them, and starts and stops their goroutines. No part refers back to it.
type member struct {
	node  *Node
	local *local

	raft     *raftNode
	machine  *stateMachine
	feed     *feed.Feed
	loop     *active.Loop
	proposer *proposer

	peers     *peers
	registrar *registrar
	registry  *registry
	voters    *voters
	transfers *transfers
	failover  *fastFailover
	rollback  *rollback
	successor *successor
	watchdog  *watchdog
	space     *diskSpace
	snaps     *snapshotter
	archive   *archive.Archive // nil if archiving is disabled
	history   *nodeHistory
	// observers tracks how far each broker has followed the metadata.
	observers *rpc.Observers
	server    *grpc.Server

	misdirected misdirectedClients
	// caughtUp is set by keepsUp.
	caughtUp atomic.Bool
	// frozen wakes followLeadership when the image freezes.
	frozen signal
	// featuresChanged wakes storeLevel.
	featuresChanged signal

	cancel context.CancelFunc // ends local.ctx
	ending raft.Future        // set by disconnect
	wg     sync.WaitGroup
}

// openMember opens the store and starts Raft. On failure it closes both.
func openMember(n *Node) (*member, error) {
	second, err := identity.ReadSecondQuorum(n.cfg.DataDir)
	if err != nil {
		return nil, err
	}
	id := n.identity
	ctx, cancel := context.WithCancel(context.Background())
	m := &member{
		node: n, cancel: cancel, feed: feed.New(n.cfg.feed), proposer: newProposer(), observers: rpc.NewObservers(),
		frozen: make(signal, 1), featuresChanged: make(signal, 1),
		local: &local{cfg: n.cfg, logger: n.logger, self: id.Self(), incarnation: n.incarnation, plan: id.Plan(), ctx: ctx, fail: n.fail},
	}
	m.createParts(second)
	if err := m.raft.openStore(id.StorePin()); err != nil {
		m.cancel()
		return nil, err
	}
	if err := m.openRaft(); err != nil {
		m.cancel()
		if m.raft.network != nil {
			m.raft.network.Close()
		}
		m.raft.store.Close()
		return nil, err
	}
	return m, nil
}

// createParts creates the parts. Each gets only parts that were created before it.
func (m *member) createParts(second *identity.SecondQuorum) {
	committed := &committedConfiguration{}
	m.machine = m.newMachine(committed)
	m.raft = &raftNode{local: m.local, machine: m.machine, committed: committed}
	n, l, r := m.node, m.local, m.raft
	m.peers = &peers{peersConfig: peersConfig{local: l, peerClient: n.client, raft: r, machine: m.machine, book: n.book, bound: n.mux.Addr()}}
	m.loop = active.New(m.loopConfig())
	m.archive = m.newArchive()
	m.watchdog = &watchdog{local: l, raft: r}
	m.transfers = &transfers{local: l, raft: r, machine: m.machine, peers: m.peers, watchdog: m.watchdog}
	m.space = &diskSpace{local: l, raft: r, peers: m.peers, transfers: m.transfers}
	m.snaps = newSnapshotter(snapshotterConfig{local: l, raft: r, machine: m.machine, metrics: n.metrics})
	m.successor = newSuccessor(successorConfig{local: l, raft: r, machine: m.machine, peers: m.peers, opened: n.opened},
		second)
	m.registry = &registry{local: l, raft: r, machine: m.machine, peers: m.peers, loop: m.loop}
	m.registrar = newRegistrar(registrarConfig{local: l, raft: r, machine: m.machine, peers: m.peers, loop: m.loop, sawStatus: m.successor.maybeHint})
	m.voters = newVoters(votersConfig{local: l, raft: r, machine: m.machine, peers: m.peers, loop: m.loop, transfers: m.transfers})
	m.failover = newFastFailover(fastFailoverConfig{local: l, raft: r, machine: m.machine, watchdog: m.watchdog, leaderLocated: m.registrar.wake.set})
	m.history = newNodeHistory(nodeHistoryConfig{
		local: l, raft: r, machine: m.machine, feed: m.feed, peers: m.peers,
		metrics: n.metrics, logBytes: m.snaps.bytes, diskLow: m.space.low.Load,
	})
	m.rollback = newRollback(rollbackConfig{
		local: l, raft: r, machine: m.machine, feed: m.feed, history: m.history.log(), positions: &n.positions,
		snapshotIndex: m.snaps.index.Load, blockedByTransfer: m.transfers.exitIfStuck,
	})
}

func (m *member) newMachine(committed *committedConfiguration) *stateMachine {
	return &stateMachine{
		logger:    m.local.logger,
		clusterID: m.local.plan.ClusterID,
		lineage:   m.local.plan.LineageID(),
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
			if !m.snaps.placeholder.Load() { // the history would begin with the empty image
				m.feed.Reset(img)
			}
			m.node.applyDenials(img)
			m.loop.Restored()
			m.featuresChanged.set()
		},
		configured:     committed.store,
		froze:          m.frozen.set,
		beforeSnapshot: func() error { return m.history.syncBeforeSnapshot() },
	}
}

func (m *member) loopConfig() active.Config {
	return active.Config{
		NodeID: m.local.self.NodeID, DirectoryID: m.local.self.Directory, IncarnationID: m.local.incarnation,
		Log: m.log(), Depth: max(m.local.cfg.depth, raftstore.EntriesInFlight), Image: m.machine.image.Load, Env: m.env,
		Registration:   m.peers.own,
		VerifyLeader:   m.raft.verifyLeader,
		Voters:         m.raft.voterStates,
		SessionTimeout: m.local.cfg.SessionTimeout,
		Dial:           m.local.cfg.dialBroker,
		Logger:         m.local.logger.Named("active"),

		BalanceInterval:    m.local.cfg.BalanceInterval,
		TokenCheckInterval: m.local.cfg.TokenCheckInterval,
	}
}

// log returns the interface through which the controller proposes entries.
func (m *member) log() active.Log {
	if m.local.cfg.log != nil {
		return m.local.cfg.log(m.proposer)
	}
	return m.proposer
}

// env supplies the time, randomness and settings for one controller decision.
func (m *member) env() *controller.Env {
	limits := controller.DefaultLimits()
	limits.RecoveryElectionWait = m.local.cfg.RecoveryWait
	if m.local.cfg.UncleanRecoveryTimeout != 0 {
		limits.UncleanRecoveryTimeout = m.local.cfg.UncleanRecoveryTimeout
	}
	return &controller.Env{
		Now:      time.Now(),
		Rand:     rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		Limits:   limits,
		Defaults: m.local.cfg.Defaults,

		Certificates: m.node.certificates(),
	}
}

func (m *member) openRaft() error {
	snapshots, err := raftstore.OpenSnapshots(m.local.cfg.DataDir, libraryLogger(m.local.logger.Named("snapshot")))
	if err != nil {
		return err
	}
	state, err := m.raft.store.Preflight(snapshots, m.local.self, m.local.logger)
	if err != nil {
		return err
	}
	m.raft.lastIndex = state.LastIndex
	m.snaps.index.Store(state.Snapshot.Index)
	snapshots.Completed = m.snaps.completed
	snapshots.OnConfiguration = m.raft.committed.store
	m.raft.committed.store(state.Snapshot.ConfigurationIndex, state.Snapshot.Configuration)
	m.snaps.placeholder.Store(state.Snapshot.Term == raftstore.SeedTerm)
	m.raft.store.OnAppend = func(took time.Duration, bytes int) {
		m.node.metrics.appended(took, bytes)
		m.snaps.wake()
	}
	if m.raft.entries, err = raft.NewLogCache(logCacheEntries, m.raft.store); err != nil {
		return fmt.Errorf("create the log cache: %w", err)
	}
	m.connect()
	if err := m.raft.start(snapshots); err != nil {
		return err
	}
	m.raft.network.RetryAppendsWhile(m.raft.replicatesTo)
	m.raft.network.SetBlockedOnDisk(m.watchdog.blockedOnDisk)
	return nil
}

// connect sets up Raft's transport.
func (m *member) connect() {
	gate := &transport.Gate{Self: m.local.self, Handshake: m.raft.handshake, Acked: transport.NewAcknowledged(), Members: m.raft.members}
	m.raft.layer = transport.NewLayer(gate, m.peers.book, m.local.cfg.Dial)
	m.raft.layer.UseTLS(m.local.cfg.TLS)
	m.raft.layer.OnRefused(m.peers.exitIfWrongCluster)
	m.raft.layer.OnSuperseded(m.successor.supersede)
	m.raft.layer.OnSuccessorHint(m.successor.hint.set)
	m.raft.layer.OnLost(m.failover.connectionLost)
	m.raft.store.Silence = m.raft.layer.Silence
	m.raft.network = transport.NewNetwork(m.raft.layer, libraryLogger(m.local.logger.Named("raft")))
	m.raft.network.OnStuck(m.snaps.behind.set)
}

// run starts the background goroutines and begins to accept Raft connections. It does not block.
func (m *member) run() {
	m.proposer.start(m.raft.Raft, m.transfers.exitIfStuck)
	m.snaps.offset = m.machine.image.Load().NextOffset()
	m.server = m.newServer()
	listener := m.node.mux.GRPC()
	m.history.start(&m.wg) // before the controller, which a single voter becomes at once
	m.wg.Go(func() { m.serve(listener) })
	m.wg.Go(m.serveKafka)
	m.wg.Go(m.runController)
	m.wg.Go(m.followLeadership)
	m.wg.Go(m.failover.run)
	m.wg.Go(m.successor.confirm)
	m.wg.Go(m.watchdog.run)
	m.wg.Go(m.space.run)
	m.wg.Go(m.storeLevel)
	m.wg.Go(m.registrar.run)
	m.wg.Go(m.voters.reconcile)
	m.wg.Go(m.failover.locateLeader)
	m.wg.Go(m.snaps.run)
	if m.archive != nil {
		m.wg.Go(func() { m.archive.Run(m.local.ctx) })
	}
	m.raft.serving.Store(true)
	m.node.mux.HandleRaft(m.raft.layer.Admit)
	m.local.logger.Info("quorum member started", "raft_id", m.local.self.String(), "cluster_id", m.local.plan.ClusterID,
		"lineage", m.local.plan.LineageID().String(), "address", m.node.mux.Addr().String(),
		"metadata_offset", m.machine.image.Load().AppliedOffset())
}

func (m *member) serve(listener net.Listener) {
	if err := m.server.Serve(listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		m.local.fail(exit.Broken("", "the gRPC server failed: %w", err))
	}
}

// runController runs the controller loop. The loop fails only if a committed entry cannot be applied (I3).
func (m *member) runController() {
	if err := m.loop.Run(m.local.ctx); err != nil {
		m.local.fail(exit.Broken("inspect the entry with `skiff log dump DIRECTORY`; it has not changed this node's metadata",
			"this node cannot lead: %w", err))
	}
}

// How long stop waits for goroutines.
const (
	stopTimeout = 10 * time.Second
	// stalledStopTimeout applies if the disk hangs, when waiting is unlikely to help.
	stalledStopTimeout = time.Second
)

// disconnect stops the controller, the gRPC server and Raft, and closes their connections.
func (m *member) disconnect() {
	m.raft.serving.Store(false)
	m.cancel()
	if m.server != nil {
		m.server.Stop()
	}
	m.raft.layer.Close()
	m.ending = m.raft.Shutdown()
	m.raft.network.Close()
	m.raft.network.CloseStreams()
}

// stop waits for the goroutines and closes the store. Call disconnect first. On a timeout the store stays open and
// locked, because a hanging write could still land after another process has opened it.
func (m *member) stop() error {
	timeout := stopTimeout
	if m.watchdog.stall.Load() != nil {
		timeout = stalledStopTimeout
	}
	done := make(chan error, 1)
	go func() {
		m.wg.Wait()
		m.proposer.close()
		m.ending.Error() //nolint:errcheck // it is always nil
		done <- m.raft.store.Close()
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		return fmt.Errorf("raft did not stop within %s; its store is still open", timeout)
	}
}
