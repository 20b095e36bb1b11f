package brokercmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/daemon"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/privatefiles"
)

// Command returns the command brokerd. Its errors carry exit codes.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:           "brokerd",
		Short:         "Run one broker",
		Args:          cobra.NoArgs,
		Version:       daemon.Version(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return config.FlagError(cmd.CommandPath(), cmd.Flags(), err)
	})
	flags := config.AddFlags(cmd.Flags(), config.RoleBroker)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		privatefiles.Umask()
		in, err := flags.Input()
		if err != nil {
			return err
		}
		cfg, err := config.LoadBroker(in)
		if err != nil {
			return err
		}
		logger := cfg.Logging.Logger(cmd.ErrOrStderr(), "brokerd")
		ctx, stop := daemon.Signals(logger)
		defer stop()
		return exitError(run(ctx, cfg, logger))
	}
	return cmd
}

// run is the life of the process: admin server, broker, and the end in the opposite order.
func run(ctx context.Context, cfg *config.Broker, logger hclog.Logger) error {
	tuneGC()
	daemon.LogWarnings(ctx, logger, cfg.Warnings)
	// These checks use the network and must not delay the start.
	go func() { daemon.LogWarnings(ctx, logger, daemon.CheckAddresses(ctx, cfg.CheckAddresses)) }()
	go func() {
		// Quorum nodes may still be starting. The broker itself logs it if they stay unreachable.
		_, conflicts := daemon.CheckQuorum(ctx, cfg)
		daemon.LogWarnings(ctx, logger, conflicts)
	}()
	memoryLimit, err := daemon.SetMemoryLimit()
	if err != nil {
		logger.Warn("no memory limit: the size of the container and of the machine are unknown", "error", err)
	}
	admins, err := daemon.Listen(cfg.AdminListeners)
	if err != nil {
		return config.Failed("stop the process that has the port, or set admin.listeners to another", "%v", err)
	}
	broker, err := brokerd.Open(brokerConfig(cfg, memoryLimit, logger))
	if err != nil {
		for _, l := range admins {
			err = errors.Join(err, l.Close())
		}
		return err
	}
	stopAdmin := daemon.ServeAll(admins, admin(broker), logger)
	defer stopAdmin()
	logger.Info("brokerd runs", "version", daemon.Version(), "node_id", cfg.NodeID, "address", broker.Addr(0), "admin", daemon.Addresses(admins), "data", strings.Join(cfg.LogDirs, ","))
	return broker.Run(ctx)
}

// brokerConfig translates the configuration of the process into the broker's.
func brokerConfig(cfg *config.Broker, memoryLimit int64, logger hclog.Logger) brokerd.Config {
	out := brokerd.Config{
		NodeID: cfg.NodeID, Dirs: cfg.LogDirs, Cordoned: cfg.CordonedDirs, Controllers: cfg.BootstrapServers,
		MetadataDir: metadataDir(cfg), DirectoryFailureTimeout: cfg.DirectoryFailureTimeout,
		InterBroker: cfg.InterBroker, FollowerListeners: cfg.FollowerListeners, Rack: cfg.Rack, HasRack: cfg.HasRack,
		HeartbeatInterval: givenHeartbeat(cfg), RegistrationTimeout: cfg.RegistrationTimeout,
		ControlledShutdown: cfg.ControlledShutdown, ControlledShutdownTimeout: cfg.ControlledShutdownTimeout,
		LagMax: cfg.ReplicaLagMax, FetchWaitMax: cfg.ReplicaFetchWait, RetentionInterval: cfg.RetentionCheck,
		CleanInterval: cfg.CleanInterval, CleanMemory: cfg.CleanMemory, CleanBytesPerSecond: cfg.CleanBytesPerSecond,
		StrayAge: cfg.StrayRetention, StrayFreeBytesMin: freeBytesMin(cfg),
		Topics: topicDefaults(cfg), AutoCreateTopics: cfg.AutoCreateTopics,
		Groups: groupLimits(cfg.Groups), CommitTimeout: cfg.Groups.CommitTimeout,
		OffsetsTopic: kafka.OffsetsTopic{
			Partitions: cfg.Groups.TopicPartitions, Replicas: int16(cfg.Groups.TopicReplicas), SegmentBytes: cfg.Groups.TopicSegmentBytes, //nolint:gosec // the key's range bounds it
		},
		Limits: kafka.Limits{
			ConnectionsMax: int(cfg.ConnectionsMax), ConnectionsPerAddressMax: int(cfg.ConnectionsPerAddress),
			RequestBytesMax: int(cfg.RequestBytesMax), IdleTimeout: cfg.ConnectionIdleMax,
		},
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

// groupLimits are the rules for consumer groups. No delay is negative: there 0 is the default.
func groupLimits(g config.Groups) state.Limits {
	if g.InitialRebalanceDelay == 0 {
		g.InitialRebalanceDelay = -1
	}
	return state.Limits{
		SessionMin: g.SessionMin, SessionMax: g.SessionMax, InitialRebalanceDelay: g.InitialRebalanceDelay, MembersMax: int(g.MembersMax),
		MetadataBytesMax: int(g.MetadataBytesMax), OffsetRetention: g.OffsetRetention, CleanupInterval: g.RetentionCheck,
	}
}

// metadataDir is where the metadata log is: a directory of its own in one of log.dirs, or exactly where it was asked for.
func metadataDir(cfg *config.Broker) string {
	if slices.Contains(cfg.LogDirs, cfg.MetadataDir) {
		return filepath.Join(cfg.MetadataDir, brokerd.MetadataName)
	}
	return cfg.MetadataDir
}

// freeBytesMin is negative for never.
func freeBytesMin(cfg *config.Broker) int64 {
	if cfg.StrayFreeBytesMin == 0 {
		return -1
	}
	return cfg.StrayFreeBytesMin
}

// givenHeartbeat is 0 unless the interval was set: the controller's session timeout then decides.
func givenHeartbeat(cfg *config.Broker) time.Duration {
	if cfg.HeartbeatInterval == cfg.SessionTimeout/6 {
		return 0
	}
	return cfg.HeartbeatInterval
}

// topicDefaults are the values that the process was given of topic configs, by the names that brokers give them, and of others that
// brokers change while they run. A value
// that nobody gave is a default, and told as one.
func topicDefaults(cfg *config.Broker) topicconfig.Static {
	values := make(map[string]string)
	for _, v := range cfg.Values.All() {
		if v.Source.Kind != config.SourceDefault {
			values[v.Key.Name] = v.Text
		}
	}
	defaults := topicconfig.Static{}
	for _, key := range topicconfig.ServerKeys() {
		if value, given := values[key.ServerName]; given && (value != "" || key.Validate("") == nil) {
			defaults[key.ServerName] = value
		}
	}
	return defaults
}

// exitError gives the code of the broker's own end to the process.
func exitError(err error) error {
	var exit *config.ExitError
	var refused *brokerd.RefusedError
	var network *net.OpError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &exit):
		return exit
	case errors.As(err, &refused):
		return &config.ExitError{Code: config.ExitRefused, Cause: refused.Cause, Fix: refused.Fix, Err: err}
	case errors.As(err, &network) && network.Op == "listen":
		return &config.ExitError{Code: config.ExitFailed, Cause: err.Error(), Fix: "stop the process that has the port, or set listeners to another", Err: err}
	case errors.Is(err, syscall.ENOSPC):
		return &config.ExitError{Code: config.ExitBroken, Cause: err.Error(), Fix: "delete topics or free space, then start the broker again; `skiff broker purge --data-dir DIR --yes` removes what it keeps of deleted topics", Err: err}
	case errors.Is(err, replica.ErrStorage):
		return &config.ExitError{Code: config.ExitBroken, Cause: err.Error(), Fix: "look at the disk, or take the directory out of log.dirs if it is one of several; the broker recovers its logs when it starts again", Err: err}
	default:
		return fmt.Errorf("brokerd: %w", err)
	}
}
