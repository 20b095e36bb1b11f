// Package quorumcmd implements the quorumd command, which is also available as `skiff quorumd`.
//
// On SIGTERM or SIGINT a leader transfers leadership to a peer, and the process exits with 0. After a fatal error it
// exits with 70 if a restart can help, and with 78 otherwise.
package quorumcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"runtime/debug"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/principal"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/controller"
)

// Program is quorumd.
var Program = daemon.Program{
	Name:  "quorumd",
	Short: "Run one quorum node",
	Long: `Run one quorum node. It needs an id and a data directory. New nodes wait until "skiff quorum init"
forms a quorum of them. Nodes on one machine each need their own --listeners and --admin.`,
	Example: `  skiff quorumd --node-id 101 --data-dir c1 --listeners CONTROLLER://127.0.0.1:7101 --admin= &
  skiff quorumd --node-id 102 --data-dir c2 --listeners CONTROLLER://127.0.0.1:7102 --admin= &
  skiff quorumd --node-id 103 --data-dir c3 --listeners CONTROLLER://127.0.0.1:7103 --admin= &
  skiff quorum init --voters 101@127.0.0.1:7101,102@127.0.0.1:7102,103@127.0.0.1:7103`,
	Role: config.RoleQuorum,
	Run:  start,
}

func start(in config.Input, log io.Writer) error {
	disk.SetPrivateUmask()
	cfg, err := config.LoadQuorum(in)
	if err != nil {
		return err
	}
	logger := cfg.Logging.Logger(log, "quorumd").With("node", cfg.NodeID)
	ctx, stop := daemon.Signals(logger)
	defer stop()
	daemon.LogWarnings(ctx, logger, daemon.CheckPlatform([]string{cfg.DataDir}, cfg.Advertised))
	return stay(cfg, logger).After(ctx, exitError(run(ctx, cfg, logger)))
}

// run starts the quorum node and its admin server, and returns when both have stopped. It binds the ports first, so
// that a port conflict leaves the disk untouched.
func run(ctx context.Context, cfg *config.Quorum, logger hclog.Logger) error {
	if err := cfg.RefuseKafkaDirectories(); err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(garbagePercent)
	}
	if limit, err := daemon.SetMemoryLimit(); err != nil {
		logger.Warn("cannot determine the available memory; running without a limit", "error", err)
	} else {
		logger.Info("memory limit", "bytes", limit)
	}
	exposed, err := daemon.CheckExposure(cfg)
	if err != nil {
		return err
	}
	store, err := daemon.OpenControllerTLS(cfg.Node, principal.Controller, logger)
	if err != nil {
		return err
	}
	access, err := daemon.OpenAdminAccess(cfg.Node, logger)
	if err != nil {
		return err
	}
	defer daemon.WatchTLS(tlsfiles.NewSet(store, access.TLS))()
	daemon.LogWarnings(ctx, logger, append(exposed, cfg.Warnings...))
	// This check uses DNS and must not delay the start.
	go func() { daemon.LogWarnings(ctx, logger, daemon.CheckAddresses(ctx, cfg.CheckAddresses)) }()
	listener, err := net.Listen("tcp", cfg.Listener.Address())
	if err != nil {
		return exit.Failed("stop the process that uses the port, or change listeners", "listen for the quorum: %v", err)
	}
	admins, err := daemon.Listen(cfg.AdminListeners)
	if err != nil {
		listener.Close()
		return exit.Failed("stop the process that uses the port, or change admin.listeners", "%v", err)
	}
	registry := daemon.NewRegistry()
	if err := quorum.CollectRaftMetrics(registry); err != nil {
		return err
	}
	settings := nodeConfig(cfg, logger, registry)
	settings.TLS, settings.AdminTLS = store, access.TLS
	node, err := quorum.Open(settings, listener)
	if err != nil {
		for _, l := range admins {
			l.Close()
		}
		return err
	}
	stopAdmin := daemon.ServeAll(admins, admin(node, cfg.Values, registry, access), logger)
	defer stopAdmin()
	logger.Info("quorumd starting", "version", daemon.Version(), "address", node.Addr().String(),
		"admin", daemon.Addresses(admins), "dir", cfg.DataDir)
	daemon.NotifyStarted(logger)
	return node.Run(ctx)
}

// garbagePercent is the default for GOGC. A quorum node's heap is small, so it trades memory for fewer collections,
// which would delay requests.
const garbagePercent = 200

// nodeConfig converts the loaded configuration to a [quorum.Config].
func nodeConfig(cfg *config.Quorum, logger hclog.Logger, registry *prometheus.Registry) quorum.Config {
	return quorum.Config{
		Build:                  daemon.Version(),
		NodeID:                 cfg.NodeID,
		DataDir:                cfg.DataDir,
		Advertised:             quorum.Endpoint{Name: cfg.Advertised.Name, Host: cfg.Advertised.Host, Port: cfg.Advertised.Port, HostGuessed: cfg.Advertised.Guessed},
		Peers:                  cfg.Peers,
		Bootstrap:              cfg.BootstrapServers,
		AutoJoin:               cfg.AutoJoin,
		Multiplier:             cfg.Multiplier,
		SnapshotBytes:          cfg.SnapshotBytes,
		SnapshotInterval:       cfg.SnapshotInterval,
		Archive:                quorum.ArchiveConfig(cfg.Archive),
		History:                quorum.HistoryConfig(cfg.History),
		FreeBytesLow:           quorum.DefaultFreeBytesLow,
		SessionTimeout:         cfg.SessionTimeout,
		BalanceInterval:        cfg.BalanceInterval,
		RecoveryWait:           cfg.RecoveryElectionWait,
		UncleanRecoveryTimeout: cfg.UncleanRecoveryTimeout,
		Defaults:               defaults(cfg),
		Logger:                 logger,
		Access:                 cfg.Access,
		Registerer:             registry,

		TokenCheckInterval: cfg.Tokens.CheckInterval,
	}
}

// defaults returns the controller's defaults: Kafka's, overridden by this node's configuration.
func defaults(cfg *config.Quorum) controller.Defaults {
	d := controller.KafkaDefaults()
	d.NumPartitions = cfg.Topic.NumPartitions
	d.ReplicationFactor = cfg.Topic.ReplicationFactor
	d.AutoLeaderRebalance = cfg.AutoLeaderRebalance
	d.TopicDeletion = cfg.TopicDeletion
	d.MutationWindow = controller.MutationWindow{Samples: cfg.MutationWindows, Length: cfg.MutationWindow}
	d.Tokens = controller.TokenDefaults{SecretKey: fsm.Secret(cfg.Tokens.SecretKey), MaxLifetime: cfg.Tokens.MaxLifetime, Expiry: cfg.Tokens.Expiry}
	d.CreateTopicPolicy = topicPolicy(cfg.Policy)
	d.Topics = topicconfig.Static{}
	maps.Copy(d.Topics, cfg.GroupDefaults)
	values := make(map[string]string)
	for _, v := range cfg.Values.All() {
		values[v.Key.Name] = v.Text
	}
	for _, key := range topicconfig.Keys() {
		if value, ok := values[key.ServerName]; ok && (value != "" || key.Validate("") == nil) {
			d.Topics[key.ServerName] = value
		}
	}
	for _, name := range topicconfig.BalanceKeys() {
		d.Topics[name] = values[name]
	}
	return d
}

// topicPolicy returns the configured policy, or nil if no rule is set.
func topicPolicy(p config.TopicPolicy) controller.CreateTopicPolicy {
	if p == (config.TopicPolicy{}) {
		return nil
	}
	return controller.TopicRules(p)
}

// exitError adds an exit code and a next step to the error that stopped the node.
func exitError(err error) error {
	var stop *exit.Error
	var file *fs.PathError
	switch {
	case errors.As(err, &stop) && stop.Code == exit.CodeUsage && errors.As(err, &file):
		// systemd does not restart after a usage error, but certificates can be mounted late during a boot.
		return &exit.Error{Code: exit.CodeFailed, Cause: stop.Cause, Fix: stop.Fix, Err: err}
	case errors.As(err, &stop):
		return stop
	case errors.Is(err, disk.ErrLocked):
		return exit.Failed("stop the other process, or use a different data directory", "%v", err)
	case errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.EROFS):
		return &exit.Error{Code: exit.CodeFailed, Cause: err.Error(), Fix: disk.MakeWritableHint(), Err: err}
	case err == nil:
		return nil
	}
	if errors.As(err, &file) {
		return &exit.Error{Code: exit.CodeFailed, Cause: err.Error(), Fix: "check that the data directory exists and that this user may write to it", Err: err}
	}
	return fmt.Errorf("quorumd: %w", err)
}

// stay returns the handler of refusal.stay. It also keeps the quorum port open, for `skiff doctor`.
func stay(cfg *config.Quorum, logger hclog.Logger) daemon.Stay {
	serve := func(ctx context.Context, refusal *exit.Error) error {
		store, err := daemon.OpenControllerTLS(cfg.Node, principal.Controller, logger)
		if err != nil {
			return err
		}
		defer daemon.WatchTLS(tlsfiles.NewSet(store))()
		listener, err := net.Listen("tcp", cfg.Listener.Address())
		if err != nil {
			return err
		}
		settings := quorum.Config{NodeID: cfg.NodeID, TLS: store, Access: cfg.Access, Logger: logger}
		return quorum.ServeRefusal(ctx, settings, listener, &quorumv1.NodeRefusal{Cause: refusal.Cause, Fix: refusal.Fix})
	}
	return daemon.Stay{Node: cfg.Node, Role: "quorum", Logger: logger, Serve: serve}
}
