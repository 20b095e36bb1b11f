// Package inspect connects to a cluster and reads its state: metadata, history, brokers, topics and offsets. The
// packages below it take a [Cluster] and build on these reads:
//
//	doctor  finds what is wrong, for `skiff doctor` and `skiff explain`
//	groups  samples consumer groups
//	txn     lists transactions, and finds those that hang
//	live    follows a cluster in memory, for the console
//
// None of them prints anything: the caller formats the results. An error that has a next step is an [exit.Error].
package inspect

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum/client"
)

const (
	// HungAfter is added to a request's own timeout. After that, the client tries another broker.
	HungAfter = 2 * time.Second
	// NodePoll is the time between two status requests to a node.
	NodePoll = 100 * time.Millisecond
)

// ErrOnlyBrokers is returned when a call needs the quorum, and there are no addresses of quorum nodes.
var ErrOnlyBrokers = exit.Usage("pass --controllers too, or add it to the profile; with --bootstrap-server, the command ignores SKIFF_CONTROLLERS",
	"this command needs the quorum's addresses, but only brokers were specified")

// DoctorClientID marks a client that only observes. Brokers do not report its errors as refusals.
const DoctorClientID = "skiff-doctor"

// Config says how to reach a cluster.
type Config struct {
	// Controllers are addresses of quorum nodes. Without them, only the calls to brokers work.
	Controllers []string
	// Brokers are the bootstrap servers. Without them, the live brokers come from the quorum.
	Brokers []string
	// ClientAddresses are addresses of brokers that this machine is meant to reach, with any protocol.
	ClientAddresses []string
	// ClusterID is the cluster to read. If it is empty, the first call that reads the metadata sets it.
	ClusterID   string
	Credentials config.Client
	// Timeout is how long the caller waits for a call. The context enforces it; a step that may hang gets a share of it.
	Timeout time.Duration
	// Version and ClientID are what brokers see. ClientID may be empty.
	Version, ClientID string
	// LocalFixes returns the advice for the nodes of `skiff up`. It may be nil.
	LocalFixes func(context.Context) LocalFixes
	// Dial replaces TCP in tests.
	Dial tlsfiles.DialFunc
	// Redirects maps advertised addresses of brokers to the addresses to connect to instead.
	Redirects map[string]string
}

// Result is a value with warnings, for example that it may be stale. A call that fails can return warnings too.
type Result[T any] struct {
	Value    T
	Warnings []string
}

// Cluster holds the clients of one cluster, and no results. It is safe for concurrent use, and reconnects by itself.
type Cluster struct {
	cfg Config
	// quorum is nil if quorumErr says why the quorum cannot be used.
	quorum    *client.Client
	quorumErr error
	// findServers is set by [Cluster.As] and [Unusable], and returns the bootstrap servers.
	findServers func(context.Context) ([]string, error)
	known       atomic.Pointer[knownBrokers]

	// mu guards the following, and the setting of the cluster id.
	mu sync.Mutex
	// kafka is nil until the first call to a broker. servers are its bootstrap servers.
	kafka   *kgo.Client
	servers []string
	// calls has every open client, with the number of calls that use it.
	calls  map[*kgo.Client]int
	closed bool
}

// New returns a Cluster. It connects on first use.
func New(cfg Config) *Cluster {
	c := &Cluster{cfg: cfg}
	if c.quorum, c.quorumErr = cfg.DialQuorum(cfg.Controllers); c.quorumErr == nil {
		c.quorum.SetClusterID(cfg.ClusterID)
	}
	return c
}

// Close closes the connections. Calls that are running or follow fail.
func (c *Cluster) Close() {
	if c.quorum != nil {
		c.quorum.Close()
	}
	c.mu.Lock()
	open := slices.Collect(maps.Keys(c.calls))
	c.closed = true
	c.mu.Unlock()
	for _, cl := range open {
		cl.Close()
	}
}

// ReloadCertificates follows the renewals of the client's certificate files until ctx ends.
func (c *Cluster) ReloadCertificates(ctx context.Context) {
	store := cmp.Or(c.cfg.Credentials.QuorumTLS, c.cfg.Credentials.BrokerTLS)
	if store != nil { // one file gives one store
		store.Watch(ctx, nil)
	}
}

// Config returns the argument of [New].
func (c *Cluster) Config() Config { return c.cfg }

// QuorumClient returns the client of the quorum. It is nil if [Cluster.QuorumErr] returns an error.
func (c *Cluster) QuorumClient() *client.Client { return c.quorum }

// QuorumErr returns why the quorum cannot be used, for example [ErrOnlyBrokers], or nil.
func (c *Cluster) QuorumErr() error { return c.quorumErr }

// ClusterID returns the cluster id, or "" if it is not known yet.
func (c *Cluster) ClusterID() string {
	if c.quorum == nil {
		return c.cfg.ClusterID
	}
	return c.quorum.ClusterID()
}

// Identify must precede each use of the metadata. It fails if the addresses lead to different clusters. After its
// first success, the client itself rejects the nodes of other clusters.
func (c *Cluster) Identify(ctx context.Context) error {
	if c.quorumErr != nil || c.quorum.ClusterID() != "" || len(c.cfg.Controllers) == 1 {
		return c.quorumErr
	}
	id, err := IdentifyCluster(ctx, c.quorum, c.cfg.Controllers)
	c.mu.Lock()
	defer c.mu.Unlock()
	if id != "" && c.quorum.ClusterID() == "" {
		c.quorum.SetClusterID(id)
	}
	return err
}

// acquireKafka returns the Kafka client for the given bootstrap servers. The caller passes it to releaseKafka.
//
// A change of the live brokers replaces the client. franz-go keeps a dead broker for minutes, and may pick it for any
// request, even for the one that would reload its list of brokers.
func (c *Cluster) acquireKafka(servers []string) (*kgo.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, kgo.ErrClientClosed
	}
	if c.kafka == nil || !slices.Equal(servers, c.servers) {
		cl, err := c.cfg.DialBrokers(servers)
		if err != nil {
			return nil, err
		}
		c.kafka, c.servers = cl, servers
	}
	if c.calls == nil {
		c.calls = map[*kgo.Client]int{}
	}
	c.calls[c.kafka]++
	return c.kafka, nil
}

// releaseKafka ends a call, and closes the replaced clients that no call uses.
func (c *Cluster) releaseKafka(used *kgo.Client) {
	var unused []*kgo.Client
	c.mu.Lock()
	c.calls[used]--
	for cl, calls := range c.calls {
		if calls == 0 && cl != c.kafka && !c.closed {
			unused = append(unused, cl)
			delete(c.calls, cl)
		}
	}
	c.mu.Unlock()
	for _, cl := range unused {
		cl.Close()
	}
}

// bootstrapServers returns Config.Brokers, or else the listeners of the live brokers that fit the credentials. If img
// is nil, it reads the metadata.
func (c *Cluster) bootstrapServers(ctx context.Context, img *fsm.Image) (servers Result[[]string], err error) {
	if c.findServers != nil {
		servers.Value, err = c.findServers(ctx)
		return servers, err
	}
	if len(c.cfg.Brokers) > 0 {
		return Result[[]string]{Value: c.cfg.Brokers}, nil
	}
	if img == nil {
		read, err := c.ImageAt(ctx, "")
		if img, servers.Warnings = read.Value, read.Warnings; err != nil {
			return servers, err
		}
	}
	live := false
	for b := range img.Brokers() {
		if i := c.cfg.OwnListener(b); img.ServesClients(b) && i >= 0 {
			servers.Value = append(servers.Value, b.Listeners[i].Address())
		}
		live = live || !b.Fenced
	}
	switch {
	case !live:
		err = exit.Failed("start a broker first", "the quorum at %s has no live brokers",
			strings.Join(c.cfg.Controllers, ", "))
	case len(servers.Value) == 0:
		err = exit.Usage("pass --command-config with the security.protocol of a listener",
			"no live broker has a %s listener", cmp.Or(c.cfg.Credentials.Protocol, "PLAINTEXT"))
	}
	return servers, err
}

// OwnListener returns the index of the broker's first listener with the protocol of the credentials, or -1.
func (cfg Config) OwnListener(b *fsm.Broker) int {
	return slices.IndexFunc(b.Listeners, func(l fsm.Listener) bool { return l.SecurityProtocol == cfg.Credentials.ProtocolID() })
}

// DialQuorum returns a new client of the given quorum nodes.
func (cfg Config) DialQuorum(controllers []string) (*client.Client, error) {
	if len(controllers) == 0 {
		return nil, ErrOnlyBrokers
	}
	if err := cfg.Credentials.QuorumError; err != nil {
		return nil, err
	}
	return client.New(client.Config{Controllers: controllers, TLS: cfg.Credentials.QuorumTLS, Dial: cfg.Dial, StopOnCertificate: true})
}

// DialBrokers returns a new Kafka client for the given bootstrap servers. The overrides replace default options.
func (cfg Config) DialBrokers(servers []string, overrides ...kgo.Opt) (*kgo.Client, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(servers...), kgo.SoftwareNameAndVersion("skiff", cfg.Version),
		kgo.RetryTimeout(cfg.Timeout), kgo.DialTimeout(HungAfter), kgo.RequestTimeoutOverhead(HungAfter),
	}
	if cfg.ClientID != "" {
		options = append(options, kgo.ClientID(cfg.ClientID))
	}
	if cfg.Credentials.SASL != nil {
		options = append(options, kgo.SASL(cfg.Credentials.SASL))
	}
	dial := cfg.Dial
	if cfg.Credentials.BrokerTLS != nil {
		dial = cfg.Credentials.BrokerTLS.Dial
	}
	if dial == nil && cfg.Redirects != nil {
		dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	if dial != nil {
		options = append(options, kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, HungAfter)
			defer cancel()
			return dial(ctx, cmp.Or(cfg.Redirects[address], address))
		}))
	}
	cl, err := kgo.NewClient(append(options, overrides...)...)
	if err != nil {
		return nil, exit.Usage("write --bootstrap-server host:port", "bootstrap server: %v", err)
	}
	return cl, nil
}

// HasQuorum reports whether the cluster was given addresses of quorum nodes.
func (c *Cluster) HasQuorum() bool { return !errors.Is(c.quorumErr, ErrOnlyBrokers) }

// Ping returns nil if any broker responds.
func (c *Cluster) Ping(ctx context.Context) error {
	_, err := c.WithAdmin(ctx, func(ctx context.Context, a *Admin) error { return a.Kafka.Ping(ctx) })
	return err
}

// FindQuorum asks the brokers for the addresses of the quorum nodes. It fails unless this client is accepted there by
// the same cluster, because an address such as localhost:9093 can mean another machine to a broker.
func (c *Cluster) FindQuorum(ctx context.Context) (controllers []string, clusterID string, _ error) {
	const what = "find the quorum through the brokers"
	cfg := c.cfg
	if err := cfg.Credentials.QuorumError; err != nil {
		return nil, "", err
	}
	named := cfg.askForQuorum(ctx)
	cfg.Controllers, clusterID = named.addresses, named.clusterID
	quorum := New(cfg)
	defer quorum.Close()
	if err := cmp.Or(named.err, quorum.quorumErr); err != nil {
		return nil, "", exit.Failed("that needs a running broker, a --command-config that fits its listener, and Describe on the cluster; or pass --controllers", "%s: %w", what, err)
	}
	switch id, err := IdentifyCluster(ctx, quorum.quorum, cfg.Controllers); {
	case err != nil:
		return nil, "", err
	case id == "":
		return nil, "", quorum.QuorumStatus(ctx, cfg.Timeout/10).whyUnusable(what)
	case id != clusterID:
		return nil, "", exit.Refused("pass --controllers",
			"the quorum at %s belongs to cluster %s, and the brokers to cluster %s",
			strings.Join(cfg.Controllers, ", "), id, clusterID)
	}
	return cfg.Controllers, clusterID, nil
}

// namedQuorum is a broker's answer to the question for its quorum.
type namedQuorum struct {
	addresses []string
	clusterID string
	err       error
}

// askForQuorum returns the first good answer of a bootstrap server. It uses no advertised address, because doctor must
// also work when one of those is wrong or hangs.
func (cfg Config) askForQuorum(ctx context.Context) (named namedQuorum) {
	// A broker waits for silent quorum nodes.
	cl, err := cfg.DialBrokers(cfg.Brokers, kgo.RequestTimeoutOverhead(3*HungAfter))
	if err != nil {
		return namedQuorum{err: err}
	}
	defer cl.Close()
	seeds := cl.SeedBrokers()
	answers := make(chan namedQuorum, len(seeds))
	for _, seed := range seeds {
		go func() { answers <- quorumNamedBy(ctx, seed) }()
	}
	for range seeds {
		if named = <-answers; named.err == nil {
			break
		}
	}
	return named
}

func quorumNamedBy(ctx context.Context, broker *kgo.Broker) (named namedQuorum) {
	cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, broker)
	if err != nil {
		return namedQuorum{err: err}
	}
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return namedQuorum{err: err}
	}
	for _, node := range resp.Nodes {
		if len(node.Listeners) > 0 {
			named.addresses = append(named.addresses,
				net.JoinHostPort(node.Listeners[0].Host, strconv.Itoa(int(node.Listeners[0].Port))))
		}
	}
	return namedQuorum{named.addresses, cluster.ClusterID, kerr.ErrorForCode(cmp.Or(resp.ErrorCode, cluster.ErrorCode))}
}
