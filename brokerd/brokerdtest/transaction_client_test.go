package brokerdtest_test

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// txnCluster has the topic t, with one partition led by each broker. Each coordinator's topic has one partition.
type txnCluster struct {
	*brokerdtest.Cluster
	t *testing.T
	// lost is the key of the requests between brokers that the network discards, or 0.
	lost atomic.Int32
	// dials counts the connections between brokers.
	dials atomic.Int32
}

func newTxnCluster(t *testing.T, brokers int, change func(*brokerd.Config)) *txnCluster {
	t.Helper()
	c := &txnCluster{t: t}
	c.Cluster = brokerdtest.New(t, 1, brokers, func(cfg *brokerd.Config) {
		cfg.OffsetsTopic.Partitions, cfg.TransactionsTopic.Partitions, cfg.Groups.InitialRebalanceDelay = 1, 1, -1
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err == nil && address[0] == 'b' {
				c.dials.Add(1)
				conn = lossyConn{conn, &c.lost}
			}
			return conn, err
		}
		if change != nil {
			change(cfg)
		}
	})
	c.CreateTopic("t", int32(brokers), int16(brokers), nil)
	return c
}

// lossyConn discards the requests with one key. wire.Conn writes each request with one call.
type lossyConn struct {
	net.Conn
	lost *atomic.Int32
}

func (c lossyConn) Write(request []byte) (int, error) {
	if key := c.lost.Load(); key != 0 && key == int32(binary.BigEndian.Uint16(request[4:])) {
		return len(request), nil
	}
	return c.Conn.Write(request)
}

func (c *txnCluster) coordinator() *brokerdtest.Broker { return c.Leader(fsm.TransactionsTopic, 0) }

// remotePartition returns a partition of t that the coordinator does not lead.
func (c *txnCluster) remotePartition() int32 {
	if c.Leader("t", 0) == c.coordinator() {
		return 1
	}
	return 0
}

func (c *txnCluster) dial(address string) *wire.Conn {
	c.t.Helper()
	conn, err := wire.Dial(c.t.Context(), address,
		wire.Options{Dial: c.Quorum.Net.Host("client").Dial, Timeout: time.Minute})
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// ends returns the last stable offset and the high watermark of a partition of t. Both are -1 without a leader.
func (c *txnCluster) ends(partition int32) (stable, high int64) {
	leader := c.Leader("t", partition)
	if leader == nil || leader.Broker == nil {
		return -1, -1
	}
	req := &kmsg.FetchRequest{Version: 4, ReplicaID: -1, Topics: []kmsg.FetchRequestTopic{
		{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{Partition: partition}}},
	}}
	p := askBroker[*kmsg.FetchResponse](c.t, c.Cluster, leader, req).Topics[0].Partitions[0]
	return p.LastStableOffset, p.HighWatermark
}

// awaitDecided waits until no partition of t has an open transaction.
func (c *txnCluster) awaitDecided() {
	c.t.Helper()
	topic, _ := c.Image().TopicByName("t")
	for partition := range topic.NumPartitions() {
		c.Await("the last stable offset to reach the high watermark", func() bool {
			stable, high := c.ends(partition)
			return high >= 0 && stable == high
		})
	}
}

// wantCommitted checks that all transactions end, and which values a read_committed consumer then gets from t.
func (c *txnCluster) wantCommitted(want ...string) {
	c.t.Helper()
	c.awaitDecided()
	client := c.Client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*time.Second)
	defer cancel()
	var got []string
	for ctx.Err() == nil {
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("read %q, want %q", got, want)
	}
}

// txnProducer sends single requests and never retries, so a test can send them late.
type txnProducer struct {
	c  *txnCluster
	id string
	// tv2 selects the request versions of KIP-890.
	tv2 bool
	// conn leads to the coordinator.
	conn       *wire.Conn
	producerID int64
	epoch      int16
	sequences  map[int32]int32
}

// newProducer returns a producer that has an epoch.
func (c *txnCluster) newProducer(id string, tv2 bool) *txnProducer {
	c.t.Helper()
	p := &txnProducer{c: c, id: id, tv2: tv2, sequences: map[int32]int32{}}
	c.Await("a producer epoch", func() bool {
		found := askBroker[*kmsg.FindCoordinatorResponse](c.t, c.Cluster, c.Running()[0],
			&kmsg.FindCoordinatorRequest{Version: 3, CoordinatorType: 1, CoordinatorKey: id})
		if found.ErrorCode != 0 {
			return false
		}
		p.reconnect()
		resp := p.ask(&kmsg.InitProducerIDRequest{
			Version: 5, TransactionalID: &id, TransactionTimeoutMillis: 50_000, ProducerID: -1, ProducerEpoch: -1,
		}).(*kmsg.InitProducerIDResponse)
		p.producerID, p.epoch = resp.ProducerID, resp.ProducerEpoch
		return resp.ErrorCode == 0
	})
	return p
}

func (p *txnProducer) reconnect() { p.conn = p.c.dial(p.c.coordinator().Name + ":9092") }

func (p *txnProducer) ask(req kmsg.Request) kmsg.Response {
	p.c.t.Helper()
	resp, err := p.conn.Request(p.c.t.Context(), req)
	if err != nil {
		p.c.t.Fatal(err)
	}
	return resp
}

// version returns the given version of a request with TV2, and the one before it otherwise.
func (p *txnProducer) version(tv2 int16) int16 {
	if p.tv2 {
		return tv2
	}
	return tv2 - 1
}

// produceRequest returns the next batch for a partition of t.
func (p *txnProducer) produceRequest(partition int32, value string) *kmsg.ProduceRequest {
	p.c.t.Helper()
	batch, err := recordbatch.Build([]recordbatch.Record{
		{TimestampMs: time.Now().UnixMilli(), Value: []byte(value)},
	}, recordbatch.BuildOptions{
		Attributes: recordbatch.AttrTransactional, Producer: &recordbatch.Producer{
			ID: p.producerID, Epoch: p.epoch, BaseSequence: p.sequences[partition],
		},
	})
	if err != nil {
		p.c.t.Fatal(err)
	}
	p.sequences[partition]++
	return &kmsg.ProduceRequest{Version: p.version(12), TransactionID: &p.id,
		Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}},
		}}
}

// send sends a Produce request to the partition's leader, and returns its error.
func (c *txnCluster) send(req *kmsg.ProduceRequest) error {
	c.t.Helper()
	leader := c.Leader(req.Topics[0].Topic, req.Topics[0].Partitions[0].Partition)
	return kerr.ErrorForCode(askBroker[*kmsg.ProduceResponse](c.t, c.Cluster, leader, req).Topics[0].Partitions[0].ErrorCode)
}

// add adds a partition of t to the transaction, unless Produce does that.
func (p *txnProducer) add(partition int32) {
	p.c.t.Helper()
	if p.tv2 {
		return
	}
	resp := p.ask(&kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{partition}}},
	})
	wantError(p.c.t, "AddPartitionsToTxn",
		kerr.ErrorForCode(resp.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode), nil)
}

// write appends one value to a partition, as part of the transaction.
func (p *txnProducer) write(partition int32, value string) {
	p.c.t.Helper()
	p.add(partition)
	wantError(p.c.t, "Produce", p.c.send(p.produceRequest(partition, value)), nil)
}

func (p *txnProducer) endRequest(commit bool) *kmsg.EndTxnRequest {
	return &kmsg.EndTxnRequest{
		Version: p.version(5), TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch, Commit: commit,
	}
}

// end sends EndTxn, and returns its error.
func (p *txnProducer) end(commit bool) error {
	p.c.t.Helper()
	resp := p.ask(p.endRequest(commit)).(*kmsg.EndTxnResponse)
	if resp.ErrorCode == 0 && p.tv2 {
		p.producerID, p.epoch, p.sequences = resp.ProducerID, resp.ProducerEpoch, map[int32]int32{}
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}

func wantError(t *testing.T, what string, got, want error) {
	t.Helper()
	if got != want { //nolint:errorlint // Kafka's errors are not wrapped
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
