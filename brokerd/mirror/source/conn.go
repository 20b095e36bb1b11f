package source

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
)

// itemBytes is the memory that is assumed for a list item of a response. Most items are a broker id.
const itemBytes = 64

// Conn is a connection to one broker of the source. It is safe for concurrent use. An error in I/O closes it.
type Conn struct {
	cluster *Cluster
	conn    *wire.Conn
	opened  time.Time
	// versions has the broker's highest version of each API.
	versions map[int16]int16
}

// dial connects, logs in, and checks the broker's version and cluster. bytes limits a response without records.
func (c *Cluster) dial(ctx context.Context, address string, security wire.Security, bytes int) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	raw, err := c.cfg.Dial(ctx, address)
	nc := raw
	if err == nil && security.TLS != nil {
		if nc, err = security.TLS.Connect(ctx, raw, address); err != nil {
			_ = raw.Close() // err is the more useful error
		}
	}
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	conn := &Conn{cluster: c, opened: time.Now(), versions: map[int16]int16{}, conn: wire.NewConn(nc, wire.Options{
		ClientID: c.cfg.ClientID, Security: security, ResponseBytesMax: bytes, ResponseItemsMax: bytes / itemBytes,
	})}
	if err := conn.greet(ctx, address); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (c *Conn) greet(ctx context.Context, address string) error {
	resp, err := c.conn.Request(ctx, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return fmt.Errorf("%w; check security.protocol and the login", err)
	}
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		if api.ApiKey >= 0 && api.ApiKey <= kmsg.MaxKey {
			c.versions[api.ApiKey] = api.MaxVersion
		}
	}
	// Before Kafka 2.4, the leader epoch in the metadata can be stale throughout a reassignment (KAFKA-9212).
	if c.Version(kmsg.Metadata) < 9 || c.Version(kmsg.Fetch) < fetchByName {
		return fmt.Errorf("%w: the broker at %s is older than Kafka 2.4", ErrWrongCluster, address)
	}
	_, err = c.Request(ctx, metadataRequest([]string{}))
	return err
}

// Close closes the connection.
func (c *Conn) Close() { _ = c.conn.Close() } // nothing was written that could be lost

// Closed reports whether the connection is closed.
func (c *Conn) Closed() bool { return c.conn.Closed() }

// Version returns the broker's highest version of an API, or -1.
func (c *Conn) Version(key kmsg.Key) int16 {
	if version, ok := c.versions[key.Int16()]; ok {
		return version
	}
	return -1
}

// Request sends a request other than Fetch. It first lowers the version of req to the broker's highest.
func (c *Conn) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	version := c.Version(kmsg.Key(req.Key()))
	if version < 0 {
		return nil, fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), kerr.UnsupportedVersion)
	}
	req.SetVersion(min(req.GetVersion(), version))
	resp, err := c.conn.Request(ctx, req)
	if metadata, ok := resp.(*kmsg.MetadataResponse); ok {
		err = c.cluster.learn(metadata)
	}
	if err != nil {
		return nil, err
	}
	c.cluster.contact.Store(new(time.Now()))
	return resp, nil
}

// learn checks the cluster id of a response, and stores the addresses of its brokers.
func (c *Cluster) learn(resp *kmsg.MetadataResponse) error {
	id := ""
	if resp.ClusterID != nil {
		id = *resp.ClusterID
	}
	if c.cfg.ClusterID != "" && id != c.cfg.ClusterID {
		return fmt.Errorf("%w: its id is %.64q, but the mirror was created for %s", ErrWrongCluster, id, c.cfg.ClusterID)
	}
	addresses := map[int32]string{}
	for _, b := range resp.Brokers {
		if b.NodeID >= 0 && len(addresses) < brokersMax {
			addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(addresses) > 0 { // a starting broker knows none
		c.addresses = addresses
	}
	return nil
}

// brokersMax bounds the brokers of the source, and so the shared connections (I20).
const brokersMax = 1000

// Partition names a partition of the source.
type Partition struct {
	Topic string
	// TopicID is zero if the source has no topic ids.
	TopicID [16]byte
	Number  int32
	// Leader and LeaderEpoch are those of the metadata. Requests carry the epoch, so they fail after an election.
	Leader, LeaderEpoch int32
}

// Bound selects an offset of a partition.
type Bound int8

// The values of Bound. LogEnd includes records that are not replicated yet.
const (
	LogStart Bound = iota
	LastStable
	HighWatermark
	LogEnd
)

// Offset is one result of [Conn.Offsets].
type Offset struct {
	Offset int64
	Err    error
}

// Offsets returns an offset for each of the partitions, which this broker must lead.
func (c *Conn) Offsets(ctx context.Context, partitions []Partition, bound Bound) ([]Offset, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.ReplicaID = 6, -1
	timestamp := int64(-1)
	switch bound {
	case LogStart:
		timestamp = -2
	case LastStable:
		req.IsolationLevel = 1
	case HighWatermark:
	case LogEnd:
		req.ReplicaID = -2 // Kafka's id for debugging, which needs no more rights than a consumer's
	}
	results, places, topics := make([]Offset, len(partitions)), map[partitionName]int{}, map[string]int{}
	for i, p := range partitions {
		if _, listed := topics[p.Topic]; !listed {
			topics[p.Topic], req.Topics = len(req.Topics), append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[topics[p.Topic]]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: p.Number, CurrentLeaderEpoch: p.LeaderEpoch, Timestamp: timestamp,
		})
		results[i].Err, places[partitionName{p.Topic, p.Number}] = errNoResult, i
	}
	resp, err := c.Request(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.(*kmsg.ListOffsetsResponse).Topics {
		for _, p := range t.Partitions {
			if i, ok := places[partitionName{t.Topic, p.Partition}]; ok && (p.Offset >= 0 || p.ErrorCode != 0) {
				results[i] = Offset{p.Offset, kerr.ErrorForCode(p.ErrorCode)}
			}
		}
	}
	return results, nil
}

type partitionName struct {
	topic  string
	number int32
}

var errNoResult = fmt.Errorf("%w: the response has no result for it", wire.ErrMalformed)
