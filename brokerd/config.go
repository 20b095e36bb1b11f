package brokerd

import (
	"context"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/skiffmq/skiff/brokerd/group/state"
	"github.com/skiffmq/skiff/brokerd/kafka"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/mirror"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/series"
	txnstate "github.com/skiffmq/skiff/brokerd/txn/state"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/internal/wire"
)

// Listener is a socket that clients and brokers connect to.
type Listener struct {
	// Name of the listener, for example "PLAINTEXT".
	Name string
	// Address to bind, host:port; port 0 lets the system choose.
	Address string
	// AdvertisedHost and AdvertisedPort are the address given to clients. Zero values default to the bound address.
	AdvertisedHost string
	AdvertisedPort uint16
	// SecurityProtocol is Kafka's numeric id of the protocol, 0 for PLAINTEXT.
	SecurityProtocol int32
	// Security must match SecurityProtocol. The caller reloads its certificates.
	Security kafka.ListenerSecurity
	// Exposed says that the listener has no TLS and other hosts can reach it. It is only reported.
	Exposed bool
}

// Config configures a Broker.
type Config struct {
	// NodeID is the broker id.
	NodeID int32
	// Dirs lists the log directories (log.dirs) and must not be empty. Cordoned is the subset that gets no new
	// replicas.
	Dirs, Cordoned []string
	// MetadataDir holds the metadata log. The default is "metadata" in Dirs[0].
	MetadataDir string
	// DirectoryFailureTimeout stops the broker if a failed directory cannot be reported to the controller within this
	// time.
	DirectoryFailureTimeout time.Duration
	// BootID overrides the operating system's boot id. Tests change it to simulate a power failure.
	BootID string
	// LogFS overrides the file system of the partition logs. Tests use it to inject faults.
	LogFS vfs.FS
	// Journal overrides when a log directory gets a journal, and its size. Only tests set it.
	Journal replica.JournalConfig
	// Controllers lists the quorum nodes as host:port.
	Controllers []string
	// Listeners must not be empty. InterBroker names the listener for replication; the default is the first.
	Listeners   []Listener
	InterBroker string
	// InterBrokerSASL logs in to other brokers. It must be set if InterBroker uses SASL.
	InterBrokerSASL sasl.Mechanism
	// FollowerListeners names the listeners that accept fetches from followers in addition to InterBroker.
	FollowerListeners []string
	// Rack is the broker's rack. It is ignored unless HasRack is set.
	Rack    string
	HasRack bool
	// FollowerReads lets consumers read from a follower in their rack (KIP-392). It needs a rack.
	FollowerReads bool

	// HeartbeatInterval defaults to a sixth of the session timeout, and is at most a quarter of it.
	HeartbeatInterval time.Duration
	// RegistrationTimeout is how long to wait for another process to release the broker id. The default is 20 s.
	RegistrationTimeout time.Duration
	// ControlledShutdown makes the broker hand over its leaderships before it stops. It waits at most
	// ControlledShutdownTimeout, by default 30 s.
	ControlledShutdown        bool
	ControlledShutdownTimeout time.Duration

	// LagMax, FetchWaitMax, RetentionInterval and CheckpointInterval: see replica.Config.
	LagMax, FetchWaitMax, RetentionInterval, CheckpointInterval time.Duration
	// CleanInterval, CleanMemory and CleanBytesPerSecond: see replica.Config.
	CleanInterval                    time.Duration
	CleanMemory, CleanBytesPerSecond int64
	// StrayAge and StrayFreeBytesMin: see replica.Config.
	StrayAge          time.Duration
	StrayFreeBytesMin int64
	// ProducerExpiration is how long a partition remembers an idle idempotent producer. 0 selects the default.
	ProducerExpiration time.Duration
	// Topics holds this broker's defaults for topic configs.
	Topics topicconfig.Static
	// Process has the other configs of the process, for clients that describe or alter them.
	Process kafka.Process
	// Access configures the authorization of Kafka requests.
	Access access.Settings
	// AutoCreateTopics lets clients create topics by asking for their metadata.
	AutoCreateTopics bool
	AutoCreated      kafka.TopicDefaults
	// Groups, OffsetsTopic and CommitTimeout configure the group coordinator; see group.Config.
	Groups        state.Limits
	OffsetsTopic  kafka.CoordinatorTopic
	CommitTimeout time.Duration
	// Transactions and TransactionsTopic configure the transaction coordinator.
	Transactions      txnstate.Limits
	TransactionsTopic kafka.CoordinatorTopic
	// Limits bounds the connections and memory that clients can use.
	Limits kafka.Limits
	// Series bounds the metrics by topic, partition and group.
	Series series.Limits
	// LagSampleInterval is how often consumer lag is measured; see lag.Config.
	LagSampleInterval time.Duration
	// Mirror configures the copying from other clusters.
	Mirror mirror.Settings
	// MemoryLimit is the Go runtime's soft memory limit, or 0 if unknown. See BudgetsFor.
	MemoryLimit int64

	// ControllerTLS secures the connections to the quorum. It is nil for plaintext.
	ControllerTLS *tlsfiles.Store
	// AdminTLS is the store of the admin port, or nil. The broker only passes the denied certificates to it.
	AdminTLS *tlsfiles.Store
	// Listen and Dial override the network. The default is TCP.
	Listen func(address string) (net.Listener, error)
	Dial   func(ctx context.Context, address string) (net.Conn, error)
	Logger hclog.Logger
}

const (
	// DefaultRegistrationTimeout is just over twice the 9 s after which a dead process loses its broker id,
	// and waiting longer for a live one would not help.
	DefaultRegistrationTimeout = 20 * time.Second
	// defaultControlledShutdownTimeout is the longest wait for leaderships to be handed over.
	defaultControlledShutdownTimeout = 30 * time.Second
	// defaultDirectoryFailureTimeout is log.dir.failure.timeout.ms.
	defaultDirectoryFailureTimeout = 30 * time.Second
)

func (c Config) withDefaults() Config {
	if c.RegistrationTimeout <= 0 {
		c.RegistrationTimeout = DefaultRegistrationTimeout
	}
	if c.ControlledShutdownTimeout <= 0 {
		c.ControlledShutdownTimeout = defaultControlledShutdownTimeout
	}
	if c.DirectoryFailureTimeout <= 0 {
		c.DirectoryFailureTimeout = defaultDirectoryFailureTimeout
	}
	if c.BootID == "" {
		c.BootID = logdir.SystemBootID()
	}
	if c.InterBroker == "" && len(c.Listeners) > 0 {
		c.InterBroker = c.Listeners[0].Name
	}
	c.shareMemory()
	if c.Listen == nil {
		c.Listen = func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	}
	if c.Dial == nil {
		d := net.Dialer{Timeout: dialTimeout}
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	return c
}

// security returns the TLS and SASL settings by listener name.
func (c Config) security() map[string]kafka.ListenerSecurity {
	byName := make(map[string]kafka.ListenerSecurity, len(c.Listeners))
	for _, l := range c.Listeners {
		byName[l.Name] = l.Security
	}
	return byName
}

// interBrokerSecurity returns the credentials for connections to other brokers.
func (c Config) interBrokerSecurity() wire.Security {
	return wire.Security{TLS: c.security()[c.InterBroker].TLS, SASL: c.InterBrokerSASL}
}

// dialTimeout bounds a connection attempt.
const dialTimeout = 5 * time.Second
