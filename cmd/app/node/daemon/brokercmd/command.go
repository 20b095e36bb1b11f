// Package brokercmd implements the brokerd command, which is also available as `skiff brokerd`.
//
// On SIGTERM or SIGINT the broker performs a controlled shutdown and exits with 0. A second signal stops it at once.
// After a fatal error it exits with 70 if a restart can help, and with 78 otherwise.
package brokercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/mirror"
	"github.com/skiffmq/skiff/brokerd/mirror/source"
	"github.com/skiffmq/skiff/brokerd/refusal"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/series"
	txnstate "github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/sleep"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Program is brokerd.
var Program = daemon.Program{
	Name:  "brokerd",
	Short: "Run one broker",
	Long: `Run one broker. It needs an id, a data directory and the addresses of the quorum, which it joins by
itself. Brokers on one machine each need their own --listeners and --admin.`,
	Example: `  skiff brokerd --node-id 1 --data-dir b1 --controllers 127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103
  skiff brokerd --config broker.properties`,
	Role: config.RoleBroker,
	Run:  start,
}

func start(in config.Input, log io.Writer) error {
	disk.SetPrivateUmask()
	cfg, err := config.LoadBroker(in)
	if err != nil {
		return err
	}
	logger := cfg.Logging.Logger(log, "brokerd")
	ctx, stop := daemon.Signals(logger)
	defer stop()
	daemon.LogWarnings(ctx, logger, daemon.CheckPlatform(cfg.LogDirs, cfg.Advertised...))
	return daemon.Stay{Node: cfg.Node, Role: "broker", Logger: logger}.After(ctx, exitError(run(ctx, cfg, logger)))
}

// run starts the broker and its admin server, and returns when both have stopped.
func run(ctx context.Context, cfg *config.Broker, logger hclog.Logger) error {
	if err := cfg.RefuseKafkaDirectories(); err != nil {
		return err
	}
	tuneGC()
	daemon.LogWarnings(ctx, logger, slices.Concat(cfg.Warnings, cfg.SecurityWarnings()))
	// These checks use the network and must not delay the start.
	go func() { daemon.LogWarnings(ctx, logger, daemon.CheckAddresses(ctx, cfg.CheckAddresses)) }()
	go func() {
		// Quorum nodes may still be starting. The broker itself logs it if they stay unreachable.
		_, conflicts := daemon.CheckQuorum(ctx, cfg)
		daemon.LogWarnings(ctx, logger, conflicts)
	}()
	memoryLimit, err := daemon.SetMemoryLimit()
	if err != nil {
		logger.Warn("cannot determine the available memory; running without a limit", "error", err)
	}
	lowered, err := checkMemory(cfg, memoryLimit)
	if err != nil {
		return err
	}
	daemon.LogWarnings(ctx, logger, lowered)
	settings := brokerConfig(cfg, memoryLimit, refusal.Watch(logger))
	stores, err := secureListeners(cfg, &settings, settings.Logger)
	if err != nil {
		return err
	}
	access, err := daemon.OpenAdminAccess(cfg.Node, logger)
	if err != nil {
		return err
	}
	stores, settings.AdminTLS = append(stores, tlsfiles.NewSet(access.TLS)...), access.TLS
	defer daemon.WatchTLS(stores)()
	settings.Process = kafka.Process{Configs: cfg.Values.Describe(derivedValues(cfg, memoryLimit)), Has: cfg.Values.Has, ReloadTLS: stores.Reload}
	admins, err := daemon.Listen(cfg.AdminListeners)
	if err != nil {
		return exit.Failed("stop the process that uses the port, or change admin.listeners", "%v", err)
	}
	broker, err := openWhenSpace(ctx, settings)
	if broker == nil {
		for _, l := range admins {
			err = errors.Join(err, l.Close())
		}
		return err
	}
	stopAdmin := daemon.ServeAll(admins, admin(broker, cfg.Values, stores, access), logger)
	defer stopAdmin()
	logger.Info("brokerd starting", "version", daemon.Version(), "broker", cfg.NodeID,
		"address", broker.Addr(0), "admin", daemon.Addresses(admins), "dir", strings.Join(cfg.LogDirs, ","))
	daemon.NotifyStarted(logger)
	return broker.Run(ctx)
}

// openWhenSpace opens the broker. A directory that was used before opens on a full disk, but a new one needs a few
// files, so it waits for space. It returns nil and no error if ctx ends first.
func openWhenSpace(ctx context.Context, settings brokerd.Config) (*brokerd.Broker, error) {
	const retry = 5 * time.Second
	for {
		broker, err := brokerd.Open(settings)
		if !disk.IsFull(err) {
			return broker, err
		}
		settings.Logger.Warn("no space to set up the log directory; retrying until space is freed", "error", err)
		if !sleep.For(ctx, retry) {
			return nil, nil
		}
	}
}

// mirrorSettings lets the broker read the files in mirror.config.dir.
func mirrorSettings(cfg *config.Broker) mirror.Settings {
	s := mirror.Settings{TopicsInterval: cfg.MirrorTopicsInterval, GroupsInterval: cfg.MirrorGroupsInterval}
	if cfg.MirrorDir != "" {
		s.Source = func(name string) (source.Settings, error) {
			return config.LoadSource(filepath.Join(cfg.MirrorDir, name+".properties"))
		}
	}
	return s
}

// brokerConfig converts the loaded configuration to a [brokerd.Config].
func brokerConfig(cfg *config.Broker, memoryLimit int64, logger hclog.Logger) brokerd.Config {
	out := brokerd.Config{
		NodeID: cfg.NodeID, Dirs: cfg.LogDirs, Cordoned: cfg.CordonedDirs, Controllers: cfg.BootstrapServers,
		MetadataDir: metadataDir(cfg), DirectoryFailureTimeout: cfg.DirectoryFailureTimeout,
		InterBroker: cfg.InterBroker, FollowerListeners: cfg.FollowerListeners,
		Rack: cfg.Rack, HasRack: cfg.HasRack, FollowerReads: cfg.FollowerReads,
		HeartbeatInterval: cfg.HeartbeatInterval, RegistrationTimeout: registrationTimeout(cfg),
		ControlledShutdown: cfg.ControlledShutdown, ControlledShutdownTimeout: cfg.ControlledShutdownTimeout,
		LagMax: cfg.ReplicaLagMax, FetchWaitMax: cfg.ReplicaFetchWait, RetentionInterval: cfg.RetentionCheck,
		CleanInterval: cfg.CleanInterval, CleanMemory: cfg.CleanMemory, CleanBytesPerSecond: cfg.CleanBytesPerSecond,
		StrayAge: cfg.StrayRetention, StrayFreeBytesMin: freeBytesMin(cfg), ProducerExpiration: cfg.ProducerExpiration,
		Series:            series.Limits{Topics: int(cfg.MetricsTopicsMax), Partitions: cmp.Or(int(cfg.MetricsPartitionsMax), -1)},
		LagSampleInterval: cfg.LagSampleInterval, Mirror: mirrorSettings(cfg),
		Topics: topicDefaults(cfg), AutoCreateTopics: cfg.AutoCreateTopics,
		AutoCreated: kafka.TopicDefaults(cfg.Topic), Access: cfg.Access,
		Groups: groupLimits(cfg.Groups), CommitTimeout: cfg.Groups.CommitTimeout,
		OffsetsTopic: kafka.CoordinatorTopic{
			Partitions: cfg.Groups.TopicPartitions, Replicas: int16(cfg.Groups.TopicReplicas), SegmentBytes: cfg.Groups.TopicSegmentBytes, //nolint:gosec // the key's range bounds it
		},
		Transactions: txnstate.Limits{TimeoutMax: cfg.Transactions.TimeoutMax, IDExpiration: cfg.Transactions.IDExpiration},
		TransactionsTopic: kafka.CoordinatorTopic{
			Partitions: cfg.Transactions.TopicPartitions, SegmentBytes: cfg.Transactions.TopicSegmentBytes,
			Replicas: int16(cfg.Transactions.TopicReplicas), MinISR: int16(cfg.Transactions.TopicMinISR), //nolint:gosec // the keys' ranges bound them
		},
		Limits:      serverLimits(cfg),
		MemoryLimit: memoryLimit,
		Listen:      listen,
		Logger:      logger,
	}
	for i, l := range cfg.Listeners {
		out.Listeners = append(out.Listeners, brokerd.Listener{
			Name: l.Name, Address: l.Address(), SecurityProtocol: l.ProtocolID(),
			AdvertisedHost: cfg.Advertised[i].Host, AdvertisedPort: cfg.Advertised[i].Port,
		})
	}
	return out
}

// groupLimits converts the consumer group settings. A time of 0 becomes -1, because state.Limits treats 0 as unset.
func groupLimits(g config.Groups) state.Limits {
	if g.InitialRebalanceDelay == 0 {
		g.InitialRebalanceDelay = -1
	}
	if g.SessionMin == 0 {
		g.SessionMin = -1
	}
	return state.Limits{
		SessionMin: g.SessionMin, SessionMax: g.SessionMax,
		InitialRebalanceDelay: g.InitialRebalanceDelay, MembersMax: int(g.MembersMax),
		MetadataBytesMax: int(g.MetadataBytesMax), OffsetRetention: g.OffsetRetention, CleanupInterval: g.RetentionCheck,
		Consumer: consumer.Config{
			Disabled: !g.Consumer.Enabled, MembersMax: int(g.Consumer.MembersMax), Assignors: g.Consumer.Assignors,
			NoUpgrade: !g.Consumer.Upgrade, NoDowngrade: !g.Consumer.Downgrade,
		},
	}
}

// metadataDir returns the directory of the metadata log. Inside a log directory it gets its own subdirectory.
func metadataDir(cfg *config.Broker) string {
	if slices.Contains(cfg.LogDirs, cfg.MetadataDir) {
		return filepath.Join(cfg.MetadataDir, logdir.MetadataName)
	}
	return cfg.MetadataDir
}

// freeBytesMin converts 0 (disabled) to -1, because brokerd.Config treats 0 as unset.
func freeBytesMin(cfg *config.Broker) int64 {
	if cfg.StrayFreeBytesMin == 0 {
		return -1
	}
	return cfg.StrayFreeBytesMin
}

// registrationTimeout returns the configured timeout. The default is long enough for the session of a dead process with
// the same broker id to expire.
func registrationTimeout(cfg *config.Broker) time.Duration {
	for _, v := range cfg.Values.All() {
		if v.Key.Name == "initial.broker.registration.timeout.ms" && v.Source.Kind != config.SourceDefault {
			return cfg.RegistrationTimeout
		}
	}
	return max(brokerd.DefaultRegistrationTimeout, 2*cfg.SessionTimeout)
}

// derivedValues returns the effective values of the keys that have no fixed default, or that the memory bounds.
func derivedValues(cfg *config.Broker, memoryLimit int64) map[string]string {
	var advertised []string
	for _, l := range cfg.Advertised {
		advertised = append(advertised, l.String())
	}
	values := map[string]string{
		"process.roles":                          "broker",
		"advertised.listeners":                   strings.Join(advertised, ","),
		"inter.broker.listener.name":             cfg.InterBroker,
		"metadata.log.dir":                       cfg.MetadataDir,
		"initial.broker.registration.timeout.ms": fmt.Sprint(registrationTimeout(cfg).Milliseconds()),
		"offsets.topic.replication.factor": fmt.Sprint(cmp.Or(cfg.Groups.TopicReplicas,
			kafka.CoordinatorReplicasDefault)),
		"transaction.state.log.replication.factor": fmt.Sprint(cmp.Or(cfg.Transactions.TopicReplicas,
			kafka.CoordinatorReplicasDefault)),
	}
	if !cfg.Access.Enabled {
		values["authorizer.class.name"] = "" // Kafka never sends null here
	}
	for _, l := range memoryBounds(cfg, memoryLimit) {
		values[l.key] = fmt.Sprint(min(l.asked, l.bound))
	}
	return values
}

// topicDefaults returns the static values of the dynamic broker configs, such as log.retention.ms. It omits keys that
// were not set, so that DescribeConfigs reports them as defaults.
func topicDefaults(cfg *config.Broker) topicconfig.Static {
	defaults := topicconfig.Static{}
	maps.Copy(defaults, cfg.GroupDefaults)
	for _, v := range cfg.Values.All() {
		if _, dynamic := topicconfig.LookupServer(v.Key.Name); dynamic && v.Source.Kind != config.SourceDefault {
			defaults[v.Key.Name] = v.Text
		}
	}
	return defaults
}

// exitError adds an exit code and a next step to the error that stopped the broker.
func exitError(err error) error {
	var stop *exit.Error
	var network *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &stop):
		return stop
	case errors.As(err, &network) && network.Op == "listen":
		return &exit.Error{Code: exit.CodeFailed, Cause: err.Error(), Fix: "stop the process that uses the port, or change listeners", Err: err}
	case errors.Is(err, syscall.ENOSPC):
		return &exit.Error{Code: exit.CodeBroken, Cause: err.Error(), Fix: "the file system had accepted data that it could not store; free disk space, then restart the broker; `skiff broker purge --data-dir DIR --yes` removes the data of deleted topics", Err: err}
	case errors.Is(err, replica.ErrStorage):
		return &exit.Error{
			Code: exit.CodeBroken, Cause: err.Error(),
			Fix: "check the disk, or remove the failed directory from log.dirs if there are others; then restart the broker",
			Err: err,
		}
	default:
		return fmt.Errorf("brokerd: %w", err)
	}
}
