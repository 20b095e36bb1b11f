package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/test/harness"
)

// codecTopic is a topic of one partition on broker 1.
type codecTopic struct {
	t       *testing.T
	cluster *harness.Cluster
	name    string
	id      [16]byte
}

func newCodecTopic(t *testing.T, c *harness.Cluster, name string, configs map[string]*string) codecTopic {
	t.Helper()
	created, err := adminClient(t, c.BootstrapServers()...).CreateTopic(t.Context(), 1, 1, configs, name)
	if err != nil {
		t.Fatal(err)
	}
	return codecTopic{t, c, name, created.ID}
}

func (c codecTopic) client(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts,
		kgo.SeedBrokers(c.cluster.BootstrapServers()...), kgo.DefaultProduceTopic(c.name),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RequestTimeoutOverhead(patience))...)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(client.Close)
	return client
}

// send produces body as a batch of one record, with a correct header and checksum.
func (c codecTopic) send(client *kgo.Client, codec recordbatch.Codec, body []byte) error {
	now := time.Now().UnixMilli()
	batch := (&kmsg.RecordBatch{
		Length: int32(recordbatch.HeaderBytes - 12 + len(body)), Magic: 2, Attributes: int16(codec), FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: body,
	}).AppendTo(nil)
	recordbatch.Seal(batch)
	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{
		{Topic: c.name, TopicID: c.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}
	resp, err := req.RequestWith(c.t.Context(), client.Broker(1))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

// writeAndRead produces n similar JSON lines, and checks that they are the topic's first records and have the given
// codec.
func (c codecTopic) writeAndRead(n int, stored recordbatch.Codec, opts ...kgo.Opt) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = kgo.SliceRecord(fmt.Appendf(nil, `{"order":%d,"state":"shipped","note":"%150d"}`, i, i%7))
	}
	producer := c.client(opts...)
	var err error
	if producer.OptValues(kgo.TransactionalID)[1].(bool) {
		err = errors.Join(producer.BeginTransaction(),
			producer.ProduceSync(ctx, records...).FirstErr(), producer.EndTransaction(ctx, kgo.TryCommit))
	} else {
		err = producer.ProduceSync(ctx, records...).FirstErr()
	}
	consumer := c.client(kgo.ConsumeTopics(c.name),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(50*time.Millisecond))
	for next := 0; next < n && err == nil; {
		fetches := consumer.PollFetches(ctx)
		err = fetches.Err()
		for _, r := range fetches.Records() {
			codec := recordbatch.Codec(r.Attrs.CompressionType())
			if r.Offset != int64(next) || codec != stored || !bytes.Equal(r.Value, records[next].Value) {
				c.t.Fatalf("%s: got %q at offset %d with %s, want record %d with %s",
					c.name, r.Value, r.Offset, codec, next, stored)
			}
			next++
		}
	}
	if err != nil {
		c.t.Fatalf("%s: %v", c.name, err)
	}
}

func compressed(t *testing.T, codec kgo.CompressionCodec, plain []byte) []byte {
	t.Helper()
	compressor, err := kgo.DefaultCompressor(codec)
	if err != nil {
		t.Fatal(err)
	}
	body, _ := compressor.Compress(new(bytes.Buffer), plain)
	return body
}

func TestABatchThatConsumersCannotReadIsRefused(t *testing.T) {
	t.Parallel()
	topic := newCodecTopic(t, harness.Start(t, harness.Options{Controllers: 1, Brokers: 1}), "t", nil)
	client := topic.client()
	good, skipping := (&kmsg.Record{Length: 6}).AppendTo(nil), (&kmsg.Record{Length: 6, OffsetDelta: 60}).AppendTo(nil)
	for codec := recordbatch.CodecNone; codec <= recordbatch.CodecZstd; codec++ {
		bodies := map[string][]byte{"offset delta 60": skipping}
		if with := franzCodecs[codec.String()]; codec != recordbatch.CodecNone {
			whole := compressed(t, with, good)
			bodies = map[string][]byte{
				"offset delta 60": compressed(t, with, skipping), "cut": whole[:len(whole)/2], "twice": compressed(t, with, whole),
			}
		}
		for name, body := range bodies {
			if err := topic.send(client, codec, body); !errors.Is(err, kerr.InvalidRecord) {
				t.Errorf("%s, %s: got %v, want INVALID_RECORD", codec, name, err)
			}
		}
	}
	topic.writeAndRead(100, recordbatch.CodecGzip, kgo.ProducerBatchCompression(kgo.GzipCompression()))
}

func TestBatchesAreStoredWithTheCodecOfTheTopic(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Set: []string{
		"compression.type=lz4", "log.retention.check.interval.ms=100", "transaction.state.log.num.partitions=1",
	}})
	plain := kgo.ProducerBatchCompression(kgo.NoCompression())
	// The records have 12 MB without compression.
	retained := map[string]*string{"compression.type": new("zstd"), "retention.bytes": new("4000000"), "segment.bytes": new("1048576")}
	newCodecTopic(t, c, "retained", retained).writeAndRead(60_000, recordbatch.CodecZstd, plain)
	newCodecTopic(t, c, "default", nil).writeAndRead(1000, recordbatch.CodecLZ4, plain, kgo.TransactionalID("t"))
	for codec, name := range []string{"uncompressed", "gzip", "snappy"} {
		newCodecTopic(t, c, name, map[string]*string{"compression.type": &name}).
			writeAndRead(1000, recordbatch.Codec(codec), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	}
	t.Run("kcat", func(t *testing.T) {
		requireKcat(t)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		for name, n := range map[string]int{"retained": 60_000, "default": 1000, "gzip": 1000, "snappy": 1000} {
			if got := runKcat(ctx, t, "", "-C", "-b", c.BootstrapServers()[0],
				"-t", name, "-e", "-f", ".", "-X", "fetch.wait.max.ms=10"); len(got) != n {
				t.Errorf("%s: kcat read %d records, want %d", name, len(got), n)
			}
		}
	})
}

func TestBatchesThatExpandToGigabytesKeepABrokerWithinItsMemory(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("reads /proc")
	}
	t.Setenv("GOMEMLIMIT", fmt.Sprint(runtimeBytes))
	c := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1})
	topic := newCodecTopic(t, c, "t", nil)
	// Each block of this zstd frame repeats a byte 128 Ki times. The sum is 4 GiB.
	frame := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 0x58}, bytes.Repeat([]byte{2, 0, 0x10, 0}, 32<<10)...)
	frame[len(frame)-4] |= 1 // the last block
	bodies := map[recordbatch.Codec][]byte{recordbatch.CodecZstd: frame}
	for codec := recordbatch.CodecGzip; codec < recordbatch.CodecZstd; codec++ {
		bodies[codec] = compressed(t, franzCodecs[codec.String()], make([]byte, 20<<20))
	}
	var flood sync.WaitGroup
	defer flood.Wait()
	for codec, body := range bodies {
		for range 25 {
			client := topic.client()
			flood.Go(func() {
				if err := topic.send(client, codec, body); !errors.Is(err, kerr.MessageTooLarge) {
					t.Errorf("%s: got %v, want MESSAGE_TOO_LARGE", codec, err)
				}
			})
		}
	}
	topic.writeAndRead(100, recordbatch.CodecZstd, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	flood.Wait()
	peak := peakResident(t, c.Node("b1").PID)
	if t.Logf("peak resident memory: %d MB", peak/1e6); peak > containerBytes {
		t.Errorf("the broker had %d bytes of resident memory, its container has %d", peak, containerBytes)
	}
}
