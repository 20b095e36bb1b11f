// Package source is a mirror's client of the cluster that it copies: Apache Kafka 2.4 or later, or Skiff.
//
// It only sends requests that read. The responses are not trusted: each has a bound on its memory, and each new
// connection must show the expected cluster id. It does not retry, except once if a shared connection fails.
package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/skiffmq/skiff/internal/wire"
)

var (
	// ErrSettings is returned when Config.Settings fails.
	ErrSettings = errors.New("cannot read the settings of the source")
	// ErrWrongCluster is returned when a broker belongs to another cluster, or is too old.
	ErrWrongCluster = errors.New("cannot copy from this cluster")
)

// AnyBroker selects a broker that responds.
const AnyBroker int32 = -1

const (
	// connectTimeout bounds the dial, the handshake and the login.
	connectTimeout = 10 * time.Second
	// anyBrokerAge is how long one broker stays AnyBroker. A broker that is cut off would return old metadata for ever.
	anyBrokerAge = time.Minute
)

// Settings says how to reach the source.
type Settings struct {
	// Bootstrap lists brokers as host:port.
	Bootstrap []string
	wire.Security
}

// Config configures a Cluster. All fields but ClusterID and OwnResponseBytes are required.
type Config struct {
	// Settings is called for each new connection, so that a new password or certificate needs no restart.
	Settings func() (Settings, error)
	// ClusterID is the expected id. If it is empty, any cluster is accepted.
	ClusterID string
	ClientID  string
	Dial      func(ctx context.Context, address string) (net.Conn, error)
	Memory    *Memory
	// OwnResponseBytes replaces the limit for a response without records on the connections of [Cluster.Connect]. There
	// can be one for each broker, and all receive at once.
	OwnResponseBytes int
}

// Memory bounds what all clusters that share it hold of responses.
type Memory struct {
	responseBytes, batchBytes int
	// records counts bytes, and has room for at least two partitions. A partition with a larger batch, or with many
	// aborted transactions, takes large instead. So a broker that stalls in a response does not hold all memory.
	records, large *semaphore.Weighted
}

// NewMemory allows bytes for a response without records, and the same for the records of all fetches together. It also
// allows one batch of up to batchBytes.
func NewMemory(bytes, batchBytes int) *Memory {
	records := semaphore.NewWeighted(int64(max(bytes, 2*PartitionBytesMax)))
	return &Memory{bytes, max(batchBytes, PartitionBytesMax), records, semaphore.NewWeighted(1)}
}

// Cluster is a client of one cluster. It is safe for concurrent use.
type Cluster struct {
	cfg Config
	// contact is the time of the last response, or nil.
	contact atomic.Pointer[time.Time]

	mu sync.Mutex
	// mu guards the following. addresses is from the last metadata, and shared has the connections of Request.
	addresses map[int32]string
	shared    map[int32]*Conn
}

// New returns a Cluster. It connects when it is first used.
func New(cfg Config) *Cluster { return &Cluster{cfg: cfg, shared: map[int32]*Conn{}} }

// Contact returns the time of the last response, or the zero time.
func (c *Cluster) Contact() time.Time {
	if at := c.contact.Load(); at != nil {
		return *at
	}
	return time.Time{}
}

// Close closes the connections of Request. A later request opens new ones.
func (c *Cluster) Close() {
	c.mu.Lock()
	shared := c.shared
	c.shared = map[int32]*Conn{}
	c.mu.Unlock()
	for _, conn := range shared {
		conn.Close()
	}
}

// Brokers returns the sorted ids of the brokers in the last metadata. Every new connection reads it.
func (c *Cluster) Brokers() (ids []int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.addresses {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// Request is [Conn.Request] on a shared connection to a broker of [Cluster.Brokers], or to AnyBroker.
func (c *Cluster) Request(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	c.mu.Lock()
	conn := c.shared[broker]
	c.mu.Unlock()
	if conn != nil && (broker != AnyBroker || time.Since(conn.opened) < anyBrokerAge) {
		if resp, err := conn.Request(ctx, req); err == nil || ctx.Err() != nil {
			return resp, err
		}
	}
	fresh, err := c.connect(ctx, broker, c.cfg.Memory.responseBytes)
	if err != nil {
		return nil, err
	}
	resp, err := fresh.Request(ctx, req)
	c.mu.Lock()
	var unused []*Conn
	for id, old := range c.shared {
		if _, known := c.addresses[id]; id == broker || !known && id != AnyBroker {
			unused = append(unused, old)
			delete(c.shared, id)
		}
	}
	c.shared[broker] = fresh
	c.mu.Unlock()
	for _, old := range unused {
		old.Close()
	}
	return resp, err
}

// Connect opens a connection to a broker of [Cluster.Brokers], or to AnyBroker. The caller closes it.
func (c *Cluster) Connect(ctx context.Context, broker int32) (*Conn, error) {
	return c.connect(ctx, broker, cmp.Or(c.cfg.OwnResponseBytes, c.cfg.Memory.responseBytes))
}

func (c *Cluster) connect(ctx context.Context, broker int32, responseBytes int) (*Conn, error) {
	settings, err := c.cfg.Settings()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSettings, err)
	}
	err = fmt.Errorf("the source's metadata has no broker %d", broker)
	for i, address := range c.candidates(broker, settings.Bootstrap) {
		conn, failed := c.dial(ctx, address, settings.Security, responseBytes)
		if failed == nil || errors.Is(failed, ErrWrongCluster) {
			return conn, failed
		}
		if i == 0 {
			err = failed
		}
	}
	return nil, err
}

// candidates returns the addresses to try. For AnyBroker, a few known brokers follow those of the settings.
func (c *Cluster) candidates(broker int32, bootstrap []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if address, ok := c.addresses[broker]; broker != AnyBroker && ok {
		return []string{address}
	} else if broker != AnyBroker {
		return nil
	}
	list := slices.Clone(bootstrap)
	rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	for _, address := range c.addresses {
		if len(list) < len(bootstrap)+3 && !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return list
}
