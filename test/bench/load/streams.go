package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/wire"
	"github.com/skiffmq/skiff/test/bench/bare"
)

const (
	produceVersion, fetchVersion   = 13, 17
	readUncommitted, readCommitted = 0, 1
	// fetchPartitionBytes and fetchBytes are the defaults of Kafka's consumer.
	fetchPartitionBytes, fetchBytes = 1 << 20, 50 << 20
)

// Positions in a record batch, and sizes.
const (
	lengthAt, crcAt, attributesAt, sequenceAt, countAt = 8, 17, 21, 53, 57
	batchHeaderBytes                                   = 61
	// recordOverheadMax is the most that the encoding adds to a value in these batches.
	recordOverheadMax = 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// value is the value of every uncompressed record.
var value = func() []byte {
	b := make([]byte, recordBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}()

// newBatch encodes as many records as fit into batchBytes, and at least one. seal completes the batch.
func newBatch(batchBytes int, producerID int64) (batch []byte, records int32) {
	now := time.Now().UnixMilli()
	records = int32(max(1, (batchBytes-batchHeaderBytes)/(recordBytes+recordOverheadMax)))
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: records - 1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producerID, NumRecords: records,
	}
	for i := range records {
		r := kmsg.Record{OffsetDelta: i, Value: value}
		r.Length = int32(len(r.AppendTo(nil)) - 1) // a length of 0 takes one byte
		b.Records = r.AppendTo(b.Records)
	}
	b.Length = int32(batchHeaderBytes - lengthAt - 4 + len(b.Records))
	return b.AppendTo(nil), records
}

// newCompressedBatch is newBatch for values of JSON. Its lz4 blocks have 64 KiB, as Java's.
func newCompressedBatch(codec recordbatch.Codec, count int32, producerID int64) ([]byte, error) {
	random, records := rand.New(rand.NewPCG(1, 1)), make([]recordbatch.Record, count)
	for i := range records {
		var text []byte
		for len(text) < recordBytes {
			text = fmt.Appendf(text, `{"order":"%08x","customer":%d,"state":%q,"currency":"EUR","cents":%d},`,
				random.Uint32(), random.IntN(10_000), []string{"new", "paid", "shipped"}[random.IntN(3)], random.IntN(100_000))
		}
		records[i] = recordbatch.Record{TimestampMs: time.Now().UnixMilli(), Value: text[:recordBytes]}
	}
	return recordbatch.Build(records,
		recordbatch.BuildOptions{Codec: codec, LeaderEpoch: -1, Producer: &recordbatch.Producer{ID: producerID}})
}

// seal sets the sequence number and the checksum of a batch.
func seal(batch []byte, sequence int32) {
	binary.BigEndian.PutUint32(batch[sequenceAt:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
}

// connection reads responses into one buffer. All its requests have the correlation id 0.
type connection struct {
	net.Conn
	in         *bufio.Reader
	frame      []byte
	partitions []int32
}

// dial connects to the leader of a share, until ctx ends.
func (t *topic) dial(ctx context.Context, s share) (*connection, error) {
	address := slices.Sorted(maps.Keys(t.leaders))[s.leader]
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	all := t.leaders[address]
	return &connection{Conn: conn, in: bufio.NewReader(conn), partitions: all[s.first%len(all):][:cmp.Or(s.count, len(all))]}, nil
}

// read decodes the next response. Its byte slices are valid until the next call.
func (c *connection) read(resp kmsg.Response) error {
	size, err := wire.ReadSize(c.in, 2*fetchBytes)
	if err != nil {
		return err
	}
	if c.frame, err = wire.ReadRest(c.in, c.frame[:0], size); err != nil {
		return err
	}
	return wire.ParseResponse(c.frame, resp, 0)
}

// producer is idempotent, and uses acks=all. It encodes its request once, and then changes only the batches' headers.
type producer struct {
	*connection
	request []byte
	// batches are parts of request. Each has the same number of records.
	batches           [][]byte
	records, sequence int32
}

// producer returns a stream whose requests have a batch for each partition of the share.
func (t *topic) producer(ctx context.Context, s share, batchBytes int) (stream, error) {
	if t.isBare() {
		batch, records := newBatch(batchBytes, 0)
		followers := [2]int32{t.system.ports[(s.leader+1)%replicas], t.system.ports[(s.leader+2)%replicas]}
		return t.dialBare(ctx, s, bare.Stream{BatchBytes: int32(len(batch)), Followers: followers}, records)
	}
	var id *kmsg.InitProducerIDResponse
	err := retry(ctx, func() (err error) {
		if id, err = kmsg.NewPtrInitProducerIDRequest().RequestWith(ctx, t.system.client); err != nil {
			return err
		}
		return kerr.ErrorForCode(id.ErrorCode)
	})
	if err != nil {
		return nil, fmt.Errorf("get a producer id: %w", err)
	}
	conn, err := t.dial(ctx, s)
	if err != nil {
		return nil, err
	}
	batch, records := newBatch(batchBytes, id.ProducerID)
	if t.load.codec != recordbatch.CodecNone {
		if batch, err = newCompressedBatch(t.load.codec, records, id.ProducerID); err != nil {
			return nil, err
		}
	}
	req := &kmsg.ProduceRequest{
		Version: produceVersion, Acks: -1, TimeoutMillis: int32(patience.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{TopicID: t.id}},
	}
	for _, partition := range conn.partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: partition, Records: batch})
	}
	p := &producer{connection: conn, request: wire.FormatRequest(req, "light", 0), records: records}
	for rest := p.request; len(p.batches) < len(conn.partitions); rest = rest[len(batch):] {
		rest = rest[bytes.Index(rest, batch):]
		p.batches = append(p.batches, rest[:len(batch)])
	}
	return p, nil
}

func (p *producer) send() error {
	seal(p.batches[0], p.sequence)
	for _, batch := range p.batches[1:] {
		copy(batch, p.batches[0][:batchHeaderBytes])
	}
	p.sequence += p.records
	_, err := p.Write(p.request)
	return err
}

func (p *producer) receive() (records int64, _ error) {
	resp := kmsg.ProduceResponse{Version: produceVersion}
	if err := p.read(&resp); err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, partition := range t.Partitions {
			if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
				return 0, fmt.Errorf("produce to partition %d: %w", partition.Partition, err)
			}
			records += int64(p.records)
		}
	}
	return records, nil
}

// consumer reads only the headers of batches. At the end of a partition, it starts again at offset 0.
type consumer struct {
	*connection
	request *kmsg.FetchRequest
}

func (t *topic) consumer(ctx context.Context, s share, isolation int8) (stream, error) {
	if t.isBare() {
		batch, records := newBatch(fillBatchBytes, 0)
		batches := int32(fetchPartitionBytes / len(batch))
		return t.dialBare(ctx, s, bare.Stream{Fetch: true, BatchBytes: batches * int32(len(batch))}, batches*records)
	}
	conn, err := t.dial(ctx, s)
	if err != nil {
		return nil, err
	}
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.IsolationLevel = fetchVersion, -1, isolation
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = 500, 1, fetchBytes, -1
	req.Topics = []kmsg.FetchRequestTopic{{TopicID: t.id}}
	for _, partition := range conn.partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.PartitionMaxBytes = partition, fetchPartitionBytes
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return &consumer{connection: conn, request: req}, nil
}

func (c *consumer) send() error {
	_, err := c.Write(wire.FormatRequest(c.request, "light", 0))
	return err
}

func (c *consumer) receive() (records int64, _ error) {
	resp := kmsg.FetchResponse{Version: fetchVersion}
	if err := c.read(&resp); err != nil {
		return 0, err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			i := slices.Index(c.partitions, p.Partition)
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return 0, fmt.Errorf("fetch from partition %d: %w", p.Partition, err)
			}
			offset := &c.request.Topics[0].Partitions[i].FetchOffset
			n, err := countRecords(p.RecordBatches, *offset)
			if err != nil {
				return 0, fmt.Errorf("fetch from partition %d: %w", p.Partition, err)
			}
			if records, *offset = records+n, *offset+n; *offset >= p.HighWatermark {
				*offset = 0
			}
		}
	}
	return records, kerr.ErrorForCode(resp.ErrorCode)
}

// countRecords counts the records of the complete batches. They must continue at offset without a gap.
func countRecords(batches []byte, offset int64) (records int64, _ error) {
	for len(batches) >= batchHeaderBytes {
		if base := int64(binary.BigEndian.Uint64(batches)); base != offset+records {
			return 0, fmt.Errorf("got a batch at offset %d, expected %d", base, offset+records)
		}
		size := lengthAt + 4 + int(binary.BigEndian.Uint32(batches[lengthAt:]))
		if size > len(batches) {
			break
		}
		records += int64(binary.BigEndian.Uint32(batches[countAt:]))
		batches = batches[size:]
	}
	return records, nil
}

// bareStream moves as many bytes as a producer or consumer does.
type bareStream struct {
	conn    *bare.Conn
	records int64
}

// dialBare opens a stream that moves the given number of records for each partition of the share.
func (t *topic) dialBare(ctx context.Context, s share, b bare.Stream, records int32) (stream, error) {
	b.First, b.Step = int32(s.leader+s.first*replicas), replicas
	b.Count = int32(cmp.Or(s.count, (t.partitions-s.leader+replicas-1)/replicas))
	conn, err := bare.Dial(t.system.ports[s.leader], b)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return bareStream{conn, int64(records * b.Count)}, nil
}

func (s bareStream) send() error { return s.conn.Send() }

func (s bareStream) receive() (int64, error) {
	_, err := s.conn.Receive()
	return s.records, err
}
