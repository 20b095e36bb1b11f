package brokerd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/lag"
	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/mirror"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Broker is one broker of a cluster.
type Broker struct {
	cfg    Config
	logger hclog.Logger
	// refusals also receives the warnings and errors of logger.
	refusals *refusal.List
	// incarnation is a random id that identifies this process.
	incarnation fsm.UUID
	lastStop    logdir.LastStop
	directories *logdir.Set
	bound       []boundListener

	metadata *metadata.Follower
	// metadataWatch detects the removal of the metadata directory.
	metadataWatch disk.PathWatch
	client        *client.Client
	replicas      *replica.Manager
	groups        *group.Coordinator
	lag           *lag.Sampler
	transactions  *txn.Coordinator
	verifier      *txn.Verifier
	markers       *txn.MarkerSender
	mirrors       *mirror.Manager
	server        *kafka.Server
	// authorizer is nil unless Config.Access is enabled.
	authorizer *access.Checker
	session    *session
	reports    *reporter
	assigner   *assigner
	witness    witness
	diskFaults diskFaults
	// exitError is the error that stops the process, or nil.
	exitError atomic.Pointer[error]
	// openTransactions is the last sample of watchTransactions, or nil.
	openTransactions atomic.Pointer[[]replica.OpenTransactions]

	// outOfSync says why this process has not been in sync yet. It is nil from the first time that it was.
	outOfSync atomic.Pointer[string]

	// identityWriter is the semaphore of changeIdentity.
	identityWriter chan struct{}

	// killed is closed by Kill.
	killed   chan struct{}
	killOnce sync.Once

	// The metadata follower's goroutine owns the following. applying is set once the image contains our registration,
	// and serving once the Kafka server is open. lineage belongs to the last applied image. past is the image that the
	// previous process left on disk.
	applying bool
	serving  bool
	lineage  fsm.LineageID
	past     *fsm.Image
	// lagging is the last partition that watchInSync has found out of sync.
	lagging fsm.PartitionID
	// claimEpoch is the controller epoch of the last claim seen.
	claimEpoch int64
	// storedLevel is the highest level that was passed to storeLevel.
	storedLevel int32
}

// boundListener is an open listener with its advertised address.
type boundListener struct {
	net.Listener
	advertised *metadatav1.Listener
}

// Open loads the broker's state from disk and binds its listeners, without contacting the quorum. It returns a
// refusal (exit.CodeRefused) if a restart cannot fix the problem.
func Open(cfg Config) (_ *Broker, err error) {
	cfg = cfg.withDefaults()
	cfg.Topics = cfg.Topics.On(cfg.NodeID)
	if len(cfg.Listeners) == 0 {
		return nil, exit.Refused("set listeners", "no listener is configured")
	}
	if len(cfg.Dirs) == 0 {
		return nil, exit.Refused("set log.dirs", "no log directory is configured")
	}
	if cfg.MetadataDir == "" {
		cfg.MetadataDir = filepath.Join(cfg.Dirs[0], logdir.MetadataName)
	}
	cfg.logMemory()
	logger := refusal.Watch(cfg.Logger)
	cfg.Logger = logger
	b := &Broker{
		cfg: cfg, logger: logger, refusals: logger.List, incarnation: fsm.RandomUUID(rand.Reader),
		killed: make(chan struct{}), identityWriter: make(chan struct{}, 1),
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.release())
		}
	}()
	if b.directories, err = logdir.Open(cfg.Dirs, cfg.MetadataDir, cfg.NodeID); err != nil {
		return nil, err
	}
	b.directories.RestrictFiles(cfg.MetadataDir, logger)
	if err := b.bind(); err != nil {
		return nil, err
	}
	if err := b.openMetadata(); err != nil {
		return nil, err
	}
	if err := b.directories.Remember(cfg.MetadataDir, logger); err != nil {
		return nil, err
	}
	if b.lastStop, err = b.directories.CheckLastStop(cfg.BootID, cfg.LogFS, logger); err != nil {
		return nil, err
	}
	b.directories.LogOffline(b.logger)
	if err := b.assemble(); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *Broker) bind() error {
	for _, l := range b.cfg.Listeners {
		listener, err := b.cfg.Listen(l.Address)
		if err != nil {
			return fmt.Errorf("listen on %s: %w", l.Address, err)
		}
		advertised, err := advertise(l, listener.Addr())
		b.bound = append(b.bound, boundListener{listener, advertised})
		if err != nil {
			return err
		}
	}
	return nil
}

// advertise returns the address to register for a listener. It defaults to the bound address.
func advertise(l Listener, bound net.Addr) (*metadatav1.Listener, error) {
	host, portText, err := net.SplitHostPort(bound.String())
	if err != nil {
		return nil, fmt.Errorf("listener %s is bound to %q: %w", l.Name, bound, err)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("listener %s is bound to %q: %w", l.Name, bound, err)
	}
	if l.AdvertisedHost != "" {
		host = l.AdvertisedHost
	}
	if l.AdvertisedPort != 0 {
		port = uint64(l.AdvertisedPort)
	}
	return &metadatav1.Listener{Name: l.Name, Host: host, Port: uint32(port), SecurityProtocol: l.SecurityProtocol}, nil
}

// Addr is the bound address of the i-th listener.
func (b *Broker) Addr(i int) net.Addr { return b.bound[i].Addr() }

func (b *Broker) openMetadata() error {
	follower, err := metadata.Open(metadata.Config{
		Dir: b.cfg.MetadataDir, ClusterID: b.directories.ClusterID(),
		Source: b.followQuorum, Logger: b.logger.Named("metadata"),
	})
	if err != nil {
		return b.refuseMetadata(err)
	}
	if b.metadataWatch, err = disk.WatchPath(b.cfg.MetadataDir); err != nil {
		return fmt.Errorf("watch the metadata directory: %w", err)
	}
	b.metadata, b.past = follower, follower.Image()
	if b.past != nil {
		b.applyDenials(b.past)
	} else {
		b.past = logdir.PreviousMetadata(b.cfg.MetadataDir) // its denials may cover the adopting quorum
	}
	b.metadata.Subscribe(b.metadataChanged)
	return nil
}

// assemble creates the broker's components.
func (b *Broker) assemble() (err error) {
	b.client, err = client.New(client.Config{
		Controllers: b.cfg.Controllers, ClusterID: b.directories.ClusterID(),
		Dial: b.cfg.Dial, TLS: b.cfg.ControllerTLS, Logger: b.logger.Named("client"),
		Lineage: func() fsm.LineageID { lineage, _ := b.metadata.Position(); return lineage },
	})
	if err != nil {
		return fmt.Errorf("create the quorum client: %w", err)
	}
	b.outOfSync.Store(new("the metadata has not caught up"))
	b.reports = b.newReporter()
	b.session = b.newSession()
	b.assigner = b.newAssigner()
	if b.replicas, err = replica.Open(b.replicaConfig()); err != nil {
		return b.refuseReplicas(err)
	}
	markerWriter := b.assembleCoordinators()
	protected := ""
	if len(b.cfg.Listeners) > 1 {
		protected = b.cfg.InterBroker
	}
	if b.cfg.Access.Enabled {
		b.authorizer = access.NewChecker(b.cfg.Access, b.logger)
	}
	b.server, err = kafka.New(kafka.Config{
		NodeID: b.cfg.NodeID, Security: b.cfg.security(), BrokerEpoch: b.session.epoch,
		Image: b.metadata.Image, Await: b.metadata.Await, Authorizer: b.authorizer,
		Replicas: b.replicas, Groups: b.groups, OffsetsTopic: b.cfg.OffsetsTopic, Copying: b.mirrors.Copying,
		Controller: b.client, ClusterID: b.client.ClusterID,
		Transactions: b.transactions, Verifier: b.verifier, Markers: markerWriter, TransactionsTopic: b.cfg.TransactionsTopic,
		AutoCreateTopics: b.cfg.AutoCreateTopics, AutoCreated: b.cfg.AutoCreated,
		Static: b.cfg.Topics, Limits: b.cfg.Limits, Series: b.cfg.Series,
		Rack: b.cfg.Rack, FollowerReads: b.cfg.FollowerReads, Process: b.cfg.Process,
		FollowerListeners: append([]string{b.cfg.InterBroker}, b.cfg.FollowerListeners...),
		ProtectedListener: protected, Logger: b.logger.Named("kafka"),
	})
	if err != nil {
		return fmt.Errorf("create the Kafka server: %w", err)
	}
	return nil
}

func (b *Broker) replicaConfig() replica.Config {
	plainBytesMax := plainBytesFor(b.cfg.MemoryLimit)
	return replica.Config{
		NodeID: b.cfg.NodeID, Directories: b.replicaDirectories(),
		BrokerEpoch: b.session.epoch, Listener: b.cfg.InterBroker, Dial: b.cfg.Dial,
		Alter: b.client.AlterPartitions, Trusted: b.metadata.Trusted, LagMax: b.cfg.LagMax, FetchWaitMax: b.cfg.FetchWaitMax,
		CheckpointInterval: b.cfg.CheckpointInterval, RetentionInterval: b.cfg.RetentionInterval, Static: b.cfg.Topics,
		FetchMemory: BudgetsFor(b.cfg.MemoryLimit).Replication, PlainBytesMax: plainBytesMax,
		CleanInterval: b.cfg.CleanInterval, CleanMemory: b.cfg.CleanMemory, CleanBytesPerSecond: b.cfg.CleanBytesPerSecond,
		StrayAge: b.cfg.StrayAge, StrayFreeBytesMin: b.cfg.StrayFreeBytesMin,
		Past: b.releasePast, InventoryChanged: b.reports.nudge,
		Security:  b.cfg.interBrokerSecurity(),
		Misplaced: b.assigner.nudge,
		Journal:   b.cfg.Journal,
		Log: partlog.Options{
			Timestamps: recordbatch.Timestamps(plainBytesMax), FS: b.cfg.LogFS, ProducerExpiration: b.cfg.ProducerExpiration,
		},
		Logger: b.logger.Named("replica"),
	}
}

// refuseReplicas returns a refusal if a replica exists in two directories, because the operator must choose one.
func (b *Broker) refuseReplicas(err error) error {
	if double, ok := errors.AsType[*replica.DoubleReplicaError](err); ok {
		return &exit.Error{
			Code: exit.CodeRefused, Cause: double.Error(),
			Fix: "move one of the two copies out of log.dirs; " + b.directoryHint(double.ID), Err: err,
		}
	}
	return fmt.Errorf("open replicas: %w", err)
}

// directoryHint helps the operator choose between two copies of a replica. It uses the local metadata, which may be
// stale.
func (b *Broker) directoryHint(id fsm.PartitionID) string {
	if b.past != nil {
		p, _ := b.past.Partition(id)
		for _, d := range b.directories.Online() {
			if d.ID() == p.DirectoryOf(b.cfg.NodeID) {
				return "the last known metadata assigns the replica to " + d.Path
			}
		}
	}
	return "skiff broker describe shows the assigned directory"
}

// releasePast returns the previous process's image once, and drops the reference to free its memory.
func (b *Broker) releasePast() *fsm.Image {
	past := b.past
	b.past = nil
	return past
}

func (b *Broker) newSession() *session {
	return &session{
		controller: b.client, nodeID: b.cfg.NodeID, logger: b.logger.Named("session"), registration: b.registration,
		applied: b.metadata.Applied, controllerEpoch: b.metadata.ControllerEpoch, fixedInterval: b.cfg.HeartbeatInterval,
		registrationTimeout: b.cfg.RegistrationTimeout, poke: make(chan struct{}, 1),
		stopped: make(chan struct{}), leaving: make(chan struct{}),
		life: lifecycle.New(), granted: defaultSessionTimeout, outages: b.outages,
		registered: func(brokerEpoch int64) {
			b.warnOnError("cannot write the boot mark; a crash will be treated as a power failure",
				b.changeIdentity(func() error { return b.directories.MarkBoots(b.cfg.BootID, brokerEpoch) }))
		},
		renewed: func(h replica.Heartbeat) { b.replicas.RenewLease(h) }, unwritable: b.unwritable, answered: b.checkOutdated,
		epochChanged: func() {
			b.reports.nudge()
			b.assigner.nudge()
		},
	}
}

// Run serves until ctx is done, then shuts down cleanly and returns nil. It returns early with an error if the broker
// fails. The error is a refusal if a restart cannot fix the problem.
func (b *Broker) Run(ctx context.Context) error {
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	r := b.start(life)
	var failed error
	select {
	case <-ctx.Done():
		failed = b.controlledShutdown(r)
	case failed = <-r.failed:
	case <-b.killed:
		return b.die(r, end)
	}
	return b.stop(r, end, failed)
}

// ErrKilled is returned by Run after Kill.
var ErrKilled = errors.New("the broker was killed")

// Kill simulates SIGKILL for tests. The broker stops without handing over leaderships, writing the clean-stop marker or
// notifying the controller.
func (b *Broker) Kill() { b.killOnce.Do(func() { close(b.killed) }) }

// release closes everything that Open opened.
func (b *Broker) release() error {
	var err error
	for _, l := range b.bound {
		if e := l.Close(); e != nil && !errors.Is(e, net.ErrClosed) {
			err = errors.Join(err, e)
		}
	}
	if b.groups != nil {
		b.closeCoordinators()
	}
	if b.replicas != nil {
		err = errors.Join(err, b.replicas.Close())
	}
	if b.client != nil {
		err = errors.Join(err, b.client.Close())
	}
	if b.directories != nil {
		err = errors.Join(err, b.directories.Unlock())
	}
	return err
}

// serverDrain bounds the wait for requests in flight when the broker stops.
const serverDrain = 5 * time.Second

// applyDenials makes all ports and outgoing connections refuse the certificates that an image denies.
func (b *Broker) applyDenials(img *fsm.Image) {
	stores := tlsfiles.NewSet(b.cfg.ControllerTLS, b.cfg.AdminTLS)
	for _, l := range b.cfg.Listeners {
		stores = append(stores, tlsfiles.NewSet(l.Security.TLS)...)
	}
	stores.Deny(access.DenyList(img))
}

// Image returns the broker's metadata, or nil if it has none yet.
func (b *Broker) Image() *fsm.Image { return b.metadata.Image() }
