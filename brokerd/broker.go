package brokerd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/lifecycle"
	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
	"github.com/skiffmq/skiff/privatefiles"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Broker is one broker of a cluster.
type Broker struct {
	cfg    Config
	logger hclog.Logger
	// incarnation is new for each process.
	incarnation fsm.UUID
	// previousEpoch is the broker epoch of the last process if it stopped cleanly, else -1.
	previousEpoch int64
	// intactSince is the broker epoch from which on the logs have every written byte, else unknownEpoch.
	intactSince int64
	directories *directories
	bound       []boundListener

	metadata *metadata.Follower
	// metadataWatch is the directory of the metadata log.
	metadataWatch disk.PathWatch
	client        *client.Client
	replicas      *replica.Manager
	groups        *group.Coordinator
	server        *kafka.Server
	session       *session
	reports       *reporter
	assigner      *assigner

	// killed is closed by Kill.
	killed   chan struct{}
	killOnce sync.Once

	// The following are owned by the metadata follower's goroutine. applying is set when the image holds our registration,
	// serving when clients are answered; lineage is that of the metadata that was applied last; past is what the last process
	// left, until it was asked for.
	applying bool
	serving  bool
	lineage  fsm.LineageID
	past     *fsm.Image
	// claimEpoch: owned by the metadata follower's goroutine. The controller epoch of the last claim that was heard.
	claimEpoch int64
}

// MetadataName is the directory of the metadata log in a log directory.
const MetadataName = "metadata"

// boundListener is a listener with the address it got.
type boundListener struct {
	net.Listener
	advertised *metadatav1.Listener
}

// Open reads what the last process left and binds the listeners. It contacts nobody. The error is a *RefusedError
// where starting again cannot help.
func Open(cfg Config) (_ *Broker, err error) {
	cfg = cfg.withDefaults()
	cfg.Topics = cfg.Topics.On(cfg.NodeID)
	if len(cfg.Listeners) == 0 {
		return nil, &RefusedError{Cause: "no listener is configured", Fix: "set listeners"}
	}
	if len(cfg.Dirs) == 0 {
		return nil, &RefusedError{Cause: "no log directory is configured", Fix: "set log.dirs"}
	}
	if cfg.MetadataDir == "" {
		cfg.MetadataDir = filepath.Join(cfg.Dirs[0], MetadataName)
	}
	cfg.logMemory()
	b := &Broker{cfg: cfg, logger: cfg.Logger, incarnation: newUUID(), killed: make(chan struct{})}
	defer func() {
		if err != nil {
			err = errors.Join(err, b.release())
		}
	}()
	if b.directories, err = openDirectories(cfg.Dirs, cfg.MetadataDir, cfg.NodeID); err != nil {
		return nil, err
	}
	b.restrictFiles()
	if err := b.bind(); err != nil {
		return nil, err
	}
	if err := b.openMetadata(); err != nil {
		return nil, err
	}
	if err := b.rememberDirectories(); err != nil {
		return nil, err
	}
	if b.intactSince, err = b.directories.checkBootMarks(cfg.BootID); err != nil {
		return nil, err
	}
	if b.previousEpoch, err = b.directories.consumeCleanStops(); err != nil {
		return nil, err
	}
	b.directories.logOffline(b.logger)
	if err := b.assemble(); err != nil {
		return nil, err
	}
	return b, nil
}

// restrictFiles removes the permissions that older versions gave to other users.
func (b *Broker) restrictFiles() {
	for _, d := range b.directories.online() {
		privatefiles.Correct(b.logger, d.path, metaFile, lockFile, cleanFile, "high-watermarks", stray.PartitionsDir, stray.Dir, MetadataName+"*", "*.tmp")
	}
	if _, err := os.Stat(b.cfg.MetadataDir); err == nil {
		privatefiles.Correct(b.logger, b.cfg.MetadataDir, "*.image", "*.log", knownFile, "*.tmp")
	}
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

// advertise is what others are told of a listener.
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
		Dir: b.cfg.MetadataDir, ClusterID: b.directories.clusterID(), Source: b.followQuorum, Logger: b.logger.Named("metadata"),
	})
	if err != nil {
		return b.refuseMetadata(err)
	}
	if b.metadataWatch, err = disk.WatchPath(b.cfg.MetadataDir); err != nil {
		return fmt.Errorf("look at the directory of the metadata log: %w", err)
	}
	b.metadata, b.past = follower, follower.Image()
	if b.past == nil {
		b.past = previousMetadata(b.cfg.MetadataDir)
	}
	b.metadata.Subscribe(b.metadataChanged)
	return nil
}

// assemble puts the parts together; none of them runs yet.
func (b *Broker) assemble() (err error) {
	b.client, err = client.New(client.Config{
		Controllers: b.cfg.Controllers, ClusterID: b.directories.clusterID(), Dial: b.cfg.Dial, Logger: b.logger.Named("client"),
		Lineage: func() fsm.LineageID { lineage, _ := b.metadata.Position(); return lineage },
	})
	if err != nil {
		return fmt.Errorf("make the controller's client: %w", err)
	}
	b.reports = b.newReporter()
	b.session = b.newSession()
	b.assigner = b.newAssigner()
	if b.replicas, err = replica.Open(b.replicaConfig()); err != nil {
		return b.refuseReplicas(err)
	}
	b.groups = group.New(group.Config{
		NodeID: b.cfg.NodeID, Replicas: b.replicas, Limits: b.cfg.Groups, CommitTimeout: b.cfg.CommitTimeout,
		MemberBytesMax: BudgetsFor(b.cfg.MemoryLimit).Groups, Logger: b.logger.Named("group"),
	})
	b.server, err = kafka.New(kafka.Config{
		NodeID: b.cfg.NodeID, BrokerEpoch: b.session.epoch, Image: b.metadata.Image, Await: b.metadata.Await,
		Replicas: b.replicas, Groups: b.groups, OffsetsTopic: b.cfg.OffsetsTopic, Controller: b.client, AutoCreateTopics: b.cfg.AutoCreateTopics, Static: b.cfg.Topics, Limits: b.cfg.Limits,
		FollowerListeners: append([]string{b.cfg.InterBroker}, b.cfg.FollowerListeners...), Logger: b.logger.Named("kafka"),
	})
	if err != nil {
		return fmt.Errorf("make the server: %w", err)
	}
	return nil
}

func (b *Broker) replicaConfig() replica.Config {
	return replica.Config{
		NodeID: b.cfg.NodeID, Directories: b.replicaDirectories(), BrokerEpoch: b.session.epoch, Listener: b.cfg.InterBroker, Dial: b.cfg.Dial,
		Alter: b.client.AlterPartitions, Trusted: b.metadata.Trusted, LagMax: b.cfg.LagMax, FetchWaitMax: b.cfg.FetchWaitMax,
		CheckpointInterval: b.cfg.CheckpointInterval, RetentionInterval: b.cfg.RetentionInterval, Static: b.cfg.Topics,
		FetchMemory:   BudgetsFor(b.cfg.MemoryLimit).Replication,
		CleanInterval: b.cfg.CleanInterval, CleanMemory: b.cfg.CleanMemory, CleanBytesPerSecond: b.cfg.CleanBytesPerSecond,
		StrayAge: b.cfg.StrayAge, StrayFreeBytesMin: b.cfg.StrayFreeBytesMin, Past: b.releasePast, InventoryChanged: b.reports.nudge,
		Misplaced: b.assigner.nudge,
		Log:       partlog.Options{Timestamps: timestamps, Files: b.cfg.Files, FS: b.cfg.LogFS},
		Logger:    b.logger.Named("replica"),
	}
}

// refuseReplicas turns a replica that is in two directories into a refusal: somebody has to say which log counts.
func (b *Broker) refuseReplicas(err error) error {
	var double *replica.DoubleReplicaError
	if errors.As(err, &double) {
		return &RefusedError{Cause: double.Error(), Fix: "move one of the two away; " + b.directoryHint(double.ID), Err: err}
	}
	return fmt.Errorf("open replicas: %w", err)
}

// directoryHint says where the metadata that the last process left has a replica. It may be old: it is a hint for an operator.
func (b *Broker) directoryHint(id fsm.PartitionID) string {
	if b.past != nil {
		p, _ := b.past.Partition(id)
		for _, d := range b.directories.online() {
			if d.meta.directory == p.DirectoryOf(b.cfg.NodeID) {
				return "the metadata that this broker has seen last has the replica in " + d.path
			}
		}
	}
	return "skiff broker describe tells in which of them the metadata has the replica, if it knows"
}

// releasePast gives away what the last process left of the metadata.
func (b *Broker) releasePast() *fsm.Image {
	past := b.past
	b.past = nil
	return past
}

// timestampsBytesMax bounds what is decompressed to find a record by its time.
const timestampsBytesMax = 128 << 20

// timestamps lets partlog look into compressed batches, which it cannot do itself.
func timestamps(batch []byte, visit func(offset, timestampMs int64) bool) error {
	return recordbatch.Iterate(batch, timestampsBytesMax, func(r recordbatch.Record) bool { return visit(r.Offset, r.TimestampMs) })
}

func (b *Broker) newSession() *session {
	return &session{
		controller: b.client, nodeID: b.cfg.NodeID, logger: b.logger.Named("session"), registration: b.registration,
		applied: b.metadata.Applied, controllerEpoch: b.metadata.ControllerEpoch, fixedInterval: b.cfg.HeartbeatInterval,
		registrationTimeout: b.cfg.RegistrationTimeout, poke: make(chan struct{}, 1), stopped: make(chan struct{}), leaving: make(chan struct{}),
		life: lifecycle.New(), granted: defaultSessionTimeout, outages: b.outages,
		registered: func(brokerEpoch int64) {
			b.warnOnError("after a kill this broker will count as one that lost power", b.directories.markBoots(b.cfg.BootID, brokerEpoch))
		},
		epochChanged: func() {
			b.reports.nudge()
			b.assigner.nudge()
		},
	}
}

// Run serves until ctx ends, stops cleanly and returns nil; or it returns why the broker cannot go on: a
// *RefusedError if starting again cannot help.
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

// Kill ends the broker without a word to anybody and without writing anything more, as far as a process can do that
// to itself: no hand-over, no clean marker, no goodbye. Tests use it to see what a kill leaves behind.
func (b *Broker) Kill() { b.killOnce.Do(func() { close(b.killed) }) }

// release gives back what Open took.
func (b *Broker) release() error {
	var err error
	for _, l := range b.bound {
		if e := l.Close(); e != nil && !errors.Is(e, net.ErrClosed) {
			err = errors.Join(err, e)
		}
	}
	if b.groups != nil {
		b.groups.Close()
	}
	if b.replicas != nil {
		err = errors.Join(err, b.replicas.Close())
	}
	if b.client != nil {
		err = errors.Join(err, b.client.Close())
	}
	if b.directories != nil {
		err = errors.Join(err, b.directories.unlock())
	}
	return err
}

// serverDrain bounds the wait for requests in flight when the broker stops.
const serverDrain = 5 * time.Second
