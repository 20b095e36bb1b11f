package quorum

import (
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/loglimit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/history"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Fixed Raft settings.
const (
	// baseTimeout is the heartbeat, election and leader lease timeout at multiplier 1. The lease is no shorter than the
	// others, because a follower may not respond while it syncs or loads a snapshot.
	baseTimeout = 500 * time.Millisecond
	// commitTimeout is the delay before an idle leader sends its commit index to the followers.
	commitTimeout = 50 * time.Millisecond
	// appendEntriesMax limits the entries per AppendEntries request. Each can be 1 MiB.
	appendEntriesMax = 16
	// logCacheEntries is the size of the log cache. It exceeds the number of entries in flight.
	logCacheEntries = 64
	// never disables a timer. Raft can double it without overflow.
	never = time.Duration(1) << 61
)

// Defaults for Config.
const (
	DefaultSnapshotBytes  = 64 << 20
	DefaultTrailingBytes  = 256 << 20
	DefaultSessionTimeout = controller.DefaultSessionTimeout
)

// Endpoint is the address that a node advertises.
type Endpoint struct {
	// Name is the listener name, for example CONTROLLER.
	Name string
	// Host is a host name or an IP address.
	Host string
	// HostGuessed is true if Host defaulted to the machine's name, which other machines may be unable to resolve.
	HostGuessed bool
	// Port may be 0 to advertise the bound port.
	Port uint16
}

// Config configures a Node. Unless noted otherwise, a zero value selects the default.
type Config struct {
	// Build is the release that Status reports. It may be empty.
	Build string
	// NodeID must not be negative.
	NodeID int32
	// DataDir is created if it does not exist.
	DataDir string
	// Advertised is where the other nodes and brokers reach this one.
	Advertised Endpoint
	// Peers maps node ids to addresses that are tried before any others.
	Peers map[int32]string
	// Bootstrap lists quorum nodes (host:port) to try if a peer has no working address.
	Bootstrap []string
	// AutoJoin lets an empty node ask for the place of its lost directory, and lets a node set an unusable directory
	// aside.
	AutoJoin bool
	// Multiplier scales Raft's timeouts. It is at least 1.
	Multiplier int
	// SnapshotBytes is the amount of new log that triggers a snapshot.
	SnapshotBytes int64
	// SnapshotInterval is the time after which changed metadata triggers a snapshot. Zero disables this trigger.
	SnapshotInterval time.Duration
	// TrailingBytes is how much log to keep after a snapshot, for lagging followers.
	TrailingBytes int64
	Archive       ArchiveConfig
	History       HistoryConfig
	// FreeBytesLow is the free disk space below which the node gives up leadership. Zero disables the check.
	FreeBytesLow int64
	// SessionTimeout is how long a broker may miss heartbeats before it is fenced.
	SessionTimeout time.Duration
	// BalanceInterval is the time between preferred leader elections. The default is 5 minutes, as in Kafka.
	BalanceInterval time.Duration
	// TokenCheckInterval is the time between checks for expired delegation tokens. The default is 1 hour, as in Kafka.
	TokenCheckInterval time.Duration
	// RecoveryWait is how long an operator should wait for missing brokers after a restore.
	RecoveryWait time.Duration
	// UncleanRecoveryTimeout is how long a partition waits for missing in-sync replicas after a power failure. Zero
	// or a negative value means forever.
	UncleanRecoveryTimeout time.Duration
	// Defaults supplies the values that requests omit.
	Defaults controller.Defaults
	// Dial connects to host:port. The default is TCP.
	Dial transport.DialFunc
	// TLS secures the quorum port and the connections to other quorum nodes. If it is nil, every caller may do everything.
	TLS *tlsfiles.Store
	// AdminTLS is the store of the admin port, or nil. The node only passes the denied certificates to it.
	AdminTLS *tlsfiles.Store
	// Access says whether ACLs apply to callers that are neither nodes nor super users.
	Access access.Settings
	// Logger may be nil.
	Logger hclog.Logger
	// Registerer receives the node's metrics. It may be nil.
	Registerer prometheus.Registerer
	// Panics reports panics in request handlers. The default writes to Logger.
	Panics *loglimit.Panics

	// The remaining fields are for tests.
	//
	// disk wraps the Raft store.
	disk func(raftstore.Engine) raftstore.Engine
	// log wraps the controller's access to Raft. hint runs before each leadership check.
	log  func(active.Log) active.Log
	hint func()
	// depth raises the number of entries in flight.
	depth int
	// feed overrides the feed's limits.
	feed feed.Options
	// backfillInterval is the time between checks for holes in the history.
	backfillInterval time.Duration
	// space replaces the statfs call.
	space func(dir string) (free, total int64, err error)
}

func (c Config) withDefaults() Config {
	c.Multiplier = max(c.Multiplier, 1)
	if c.SnapshotBytes <= 0 {
		c.SnapshotBytes = DefaultSnapshotBytes
	}
	if c.TrailingBytes <= 0 {
		c.TrailingBytes = DefaultTrailingBytes
	}
	c.Archive = c.Archive.withDefaults()
	if c.SessionTimeout <= 0 {
		c.SessionTimeout = DefaultSessionTimeout
	}
	if c.space == nil {
		c.space = disk.Space
	}
	if c.backfillInterval <= 0 {
		c.backfillInterval = history.DefaultBackfillInterval
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Panics == nil {
		c.Panics = loglimit.NewPanics(c.Logger)
	}
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	return c
}

// timeout is Raft's heartbeat, election and lease timeout.
func (c Config) timeout() time.Duration { return baseTimeout * time.Duration(c.Multiplier) }

func (c Config) identityConfig() identity.Config {
	return identity.Config{
		NodeID: c.NodeID, DataDir: c.DataDir,
		OtherFiles: []string{reserveFile, historyDir}, LineageFiles: []string{historyDir},
		Logger: c.Logger, StoreLogger: libraryLogger(c.Logger),
	}
}

func (c Config) raftConfig(self transport.PeerID, logger hclog.Logger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = self.ServerID()
	rc.HeartbeatTimeout = c.timeout()
	rc.ElectionTimeout = c.timeout()
	rc.LeaderLeaseTimeout = c.timeout()
	rc.CommitTimeout = commitTimeout
	rc.MaxAppendEntries = appendEntriesMax
	rc.BatchApplyCh = true
	rc.ShutdownOnRemove = false
	rc.SnapshotThreshold = ^uint64(0) // snapshotter triggers snapshots instead
	rc.SnapshotInterval = never       // with an empty log, Raft's threshold check underflows and fires
	rc.NoLegacyTelemetry = true
	rc.Logger = logger
	return rc
}

// listener returns the metadata record for this endpoint at the given address.
func (e Endpoint) listener(address string) *metadatav1.Listener {
	host, port := splitAddress(address)
	name := e.Name
	if name == "" {
		name = "CONTROLLER"
	}
	return &metadatav1.Listener{Name: name, Host: host, Port: uint32(port)}
}

// splitAddress splits host:port. It returns zero values if the address is invalid.
func splitAddress(address string) (host string, port uint16) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0
	}
	return host, uint16(n)
}
