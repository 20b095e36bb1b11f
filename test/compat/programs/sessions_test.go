package programs

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/harness"
)

// sessionReader reads the committed records of the topic t from its start.
type sessionReader struct {
	// asksForSession is false for a client that lists all partitions in every request.
	asksForSession bool
	// start returns a function for the values that have been read so far.
	start func(t *testing.T, server string) func() []string
}

var sessionReaders = map[string]sessionReader{
	"franz-go": {true, readWithFranzGo},
	"java": {true, func(t *testing.T, server string) func() []string {
		return printing(java(t, installed(t, "java"), "org.apache.kafka.tools.consumer.ConsoleConsumer",
			"--bootstrap-server", server, "--topic", "t",
			"--from-beginning", "--isolation-level", "read_committed", "--consumer-property", "fetch.max.wait.ms=100",
			// losing the only broker would make it rejoin, and start again
			"--consumer-property", "metadata.recovery.strategy=none"))
	}},
	"kafka-python": {true, python(`
from kafka import KafkaConsumer
for record in KafkaConsumer("t", bootstrap_servers=server, auto_offset_reset="earliest", isolation_level="read_committed", fetch_max_wait_ms=100):
    print(record.value.decode())`)},
	"confluent-kafka": {false, python(`
from confluent_kafka import Consumer
consumer = Consumer({"bootstrap.servers": server, "group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False, "fetch.wait.max.ms": 100})
consumer.subscribe(["t"])
while True:
    if not (record := consumer.poll()).error():
        print(record.value().decode())`)},
	"kcat": {false, func(t *testing.T, server string) func() []string {
		if _, err := exec.LookPath("kcat"); err != nil && os.Getenv("SKIFF_CI") == "" {
			t.Skip("kcat is not installed")
		}
		return printing(run(t,
			exec.Command("kcat", "-C", "-q", "-u", "-E", "-b", server, "-t", "t", "-X", "fetch.wait.max.ms=100")))
	}},
}

func readWithFranzGo(t *testing.T, server string) func() []string {
	client, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.ConsumeTopics("t"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	var values []string
	return func() []string {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		return values
	}
}

func python(program string) func(*testing.T, string) func() []string {
	return func(t *testing.T, server string) func() []string {
		cmd := exec.Command("python3", "-u", "-c", fmt.Sprintf("server = %q%s", server, program))
		cmd.Env = append(os.Environ(), "PYTHONPATH="+installed(t, "python"))
		return printing(run(t, cmd))
	}
}

// printing returns a function for the lines of a program's output that are numbers.
func printing(p *harness.Process) func() []string {
	return func() []string {
		return slices.DeleteFunc(strings.Split(p.Output(), "\n"), func(line string) bool {
			_, err := strconv.Atoi(line)
			return err != nil
		})
	}
}

// fetchProxy relays the requests of a consumer to the only broker, and counts its fetches.
type fetchProxy struct {
	broker string
	// brokerAddress and ownAddress are encoded as in a response: the host, and then the port.
	brokerAddress, ownAddress []byte
	// disconnect closes both connections at the next fetch. reconnect replaces only the one to the broker, so that the
	// client continues its session on a new connection.
	disconnect, reconnect atomic.Bool
	// incremental counts the successful fetches that continued a session.
	fetches, incremental, notFound atomic.Int64
}

func startFetchProxy(t *testing.T, broker string) (p *fetchProxy, server string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	host, brokerPort, _ := net.SplitHostPort(broker)
	ownPort := l.Addr().(*net.TCPAddr).Port
	port, _ := strconv.Atoi(brokerPort)
	p = &fetchProxy{
		broker:        broker,
		brokerAddress: binary.BigEndian.AppendUint32([]byte(host), uint32(port)),
		ownAddress:    binary.BigEndian.AppendUint32([]byte(host), uint32(ownPort)),
	}
	var relays sync.WaitGroup
	t.Cleanup(func() { l.Close(); relays.Wait() })
	relays.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			relays.Go(func() {
				defer client.Close()
				defer context.AfterFunc(t.Context(), func() { client.Close() })()
				_ = p.relay(client) // the client connects again
			})
		}
	})
	return p, net.JoinHostPort(host, strconv.Itoa(ownPort))
}

// relay passes on one request at a time, until a connection ends.
func (p *fetchProxy) relay(client net.Conn) error {
	broker, err := net.Dial("tcp", p.broker)
	if err != nil {
		return err
	}
	defer func() { broker.Close() }()
	for {
		frame, err := wire.ReadFrame(client, frameBytesMax)
		if err != nil {
			return err
		}
		h, body, err := wire.ParseRequestHeader(frame)
		req := &kmsg.FetchRequest{Version: h.Version}
		isFetch := err == nil && h.Key == req.Key() && wire.DecodeRequest(req, body) == nil
		if isFetch && p.disconnect.Swap(false) {
			return nil
		}
		if isFetch && req.SessionEpoch != 0 && p.reconnect.Swap(false) {
			next, err := net.Dial("tcp", p.broker)
			if err != nil {
				return err
			}
			broker.Close()
			broker = next
		}
		if err := writeFrame(broker, frame); err != nil {
			return err
		}
		if frame, err = wire.ReadFrame(broker, frameBytesMax); err != nil {
			return err
		}
		resp := (&kmsg.FetchResponse{Version: h.Version})
		if isFetch && wire.ParseResponse(frame, resp, h.CorrelationID) == nil {
			p.count(req, resp)
		}
		if err := writeFrame(client, bytes.ReplaceAll(frame, p.brokerAddress, p.ownAddress)); err != nil {
			return err
		}
	}
}

const frameBytesMax = 1 << 26

func writeFrame(c net.Conn, frame []byte) error {
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	return err
}

func (p *fetchProxy) count(req *kmsg.FetchRequest, resp *kmsg.FetchResponse) {
	switch p.fetches.Add(1); {
	case resp.ErrorCode == kerr.FetchSessionIDNotFound.Code:
		p.notFound.Add(1)
	case resp.ErrorCode == 0 && req.SessionEpoch > 0:
		p.incremental.Add(1)
	}
}

// transact writes values in one transaction. The keys make the batches large enough for sendfile.
func (c *cluster) transact(partition int32, values []string, end kgo.TransactionEndTry) {
	c.t.Helper()
	var records []*kgo.Record
	for _, value := range values {
		records = append(records,
			&kgo.Record{Topic: "t", Partition: partition, Key: make([]byte, 20_000), Value: []byte(value)})
	}
	ctx := c.t.Context()
	if err := errors.Join(c.client.BeginTransaction(),
		c.client.ProduceSync(ctx, records...).FirstErr(), c.client.EndTransaction(ctx, end)); err != nil {
		c.t.Fatal(err)
	}
}

// A session ends with its connection. After each loss, the client must open a new one, and notice records in a
// partition that was idle before.
func TestClientsContinueAfterLosingTheirFetchSession(t *testing.T) {
	c := &cluster{t: t, Cluster: harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Set: []string{
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "group.initial.rebalance.delay.ms=0",
	}})}
	c.client = c.newClient(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.TransactionalID("sessions"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.createTopics("t")
	var want []string
	for name, reader := range sessionReaders {
		t.Run(name, func(t *testing.T) {
			c := &cluster{t: t, Cluster: c.Cluster, client: c.client}
			proxy, server := startFetchProxy(t, c.servers())
			read := reader.start(t, server)
			for partition, loss := range []*atomic.Bool{new(atomic.Bool), &proxy.reconnect, &proxy.disconnect} {
				loss.Store(true)
				values := numbers(len(want), len(want)+5)
				c.transact(int32(partition), []string{"-1", "-2"}, kgo.TryAbort)
				c.transact(int32(partition), values, kgo.TryCommit)
				want = append(want, values...)
				harness.Eventually(t, patience, "the client reads all records", func() error { return exactlyOnce(read(), want) })
				fetches, incremental := proxy.fetches.Load(), proxy.incremental.Load()
				harness.Eventually(t, patience, "the client fetches again, in a session if it asks for one", func() error {
					if err := exactlyOnce(read(), want); err != nil || proxy.fetches.Load() < fetches+3 ||
						reader.asksForSession && proxy.incremental.Load() < incremental+2 {
						return errors.Join(err, fmt.Errorf("%d of %d fetches continued a session",
							proxy.incremental.Load(), proxy.fetches.Load()))
					}
					return nil
				})
			}
			if reader.asksForSession && proxy.notFound.Load() == 0 {
				t.Errorf("none of %d fetches got FETCH_SESSION_ID_NOT_FOUND", proxy.fetches.Load())
			}
		})
	}
}
