package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/inspect/records"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/internal/exit"
)

const (
	// batchBytesMax is the size of a record batch that the default of max.message.bytes allows.
	batchBytesMax = 1_000_000
	// batchBytesUnknown is used if the user may not read the topic's limit. It is the default of Java's batch.size.
	batchBytesUnknown = 16 << 10
	// batchBytesMin is the lowest limit that franz-go accepts.
	batchBytesMin = 512
	// batchFramingBytes covers the header of a batch and the lengths of one record, and headerFramingBytes those of a
	// header.
	batchFramingBytes, headerFramingBytes = 128, 10
	// unacknowledgedBytesMax limits the memory for records on their way.
	unacknowledgedBytesMax = 32 << 20
)

// The values of ProduceOptions.Partition that are not a partition.
const (
	// ByKey hashes the key as Java's producer does, and spreads records without a key.
	ByKey int32 = -1
	// FromInput uses the partition that the input gives each record.
	FromInput int32 = -2
)

// Codecs are the compression types by their names in Kafka.
var Codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// ProduceOptions configures Produce.
type ProduceOptions struct {
	// Partition is a partition of the topic, ByKey or FromInput.
	Partition   int32
	Compression kgo.CompressionCodec
	// Patience limits the wait for the next acknowledgement.
	Patience time.Duration
	// Acknowledged, if not nil, is called for each written record. The calls do not overlap.
	Acknowledged func(partition int32, offset int64)
}

// Written is the acknowledged records of one partition. Records of other producers may lie between the two offsets.
type Written struct {
	Topic       string `json:"topic"`
	Partition   int32  `json:"partition"`
	Records     int64  `json:"records"`
	FirstOffset int64  `json:"first_offset"`
	LastOffset  int64  `json:"last_offset"`
}

// producer is one run of Produce.
type producer struct {
	ProduceOptions
	topic      *records.Topic
	batchBytes int
	// batched sends all records that fit a batch, and single the others, one at a time. One client with a high limit
	// would join small records into batches that the broker refuses.
	batched, single *kgo.Client
	// ended is closed when no more records are sent.
	ended chan struct{}

	// mu guards the following, and the closing of ended.
	mu sync.Mutex
	// sent counts the records given to a client, and settled those that were acknowledged or have failed.
	sent, settled int64
	written       map[int32]*Written
	failure       *exit.Error
}

// Produce writes the records of a source with acks=all and idempotence. After a failure, or when ctx ends, it stops
// reading and waits for the records on their way. It returns what was written, also with an error. A call of the
// source may still be blocked then.
func Produce(ctx context.Context, topic *records.Topic, source Source, options ProduceOptions) (_ []Written, err error) {
	p := &producer{ProduceOptions: options, topic: topic, ended: make(chan struct{}), written: map[int32]*Written{}}
	p.batchBytes = p.batchLimit(ctx)
	if p.batched, err = p.dial(p.batchBytes, kgo.MaxBufferedBytes(unacknowledgedBytesMax)); err != nil {
		return nil, err
	}
	defer p.batched.Close()
	if p.single, err = p.dial(recordBytesMax, kgo.ProducerLinger(0)); err != nil {
		return nil, err
	}
	defer p.single.Close()
	sending, stopSending := context.WithCancel(context.WithoutCancel(ctx))
	defer stopSending()
	defer context.AfterFunc(ctx, func() { p.end(exit.Failed("", "interrupted before the end of the input")) })()
	go p.feed(sending, source)
	p.await(sending)
	return p.result()
}

// batchLimit returns a batch size that the topic accepts.
func (p *producer) batchLimit(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, p.Patience)
	defer cancel()
	if limit, err := strconv.Atoi(p.topic.Config(ctx, "max.message.bytes")); err == nil {
		return min(max(limit, batchBytesMin), batchBytesMax)
	}
	return batchBytesUnknown
}

// dial does not set RecordDeliveryTimeout, which counts from a record's timestamp and so fails every copied record.
func (p *producer) dial(batchBytes int, more kgo.Opt) (*kgo.Client, error) {
	options := clientOptions(more, kgo.DefaultProduceTopic(p.topic.Name),
		kgo.DefaultProduceTopicAlways(), kgo.StopProducerOnDataLossDetected(),
		kgo.RequiredAcks(kgo.AllISRAcks()), kgo.ProducerBatchMaxBytes(int32(batchBytes)),
		kgo.ProducerBatchCompression(p.Compression))
	if p.Partition != ByKey {
		options = append(options, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	return p.topic.Admin.Dial(options...)
}

// feed sends records until the source ends or end is called.
func (p *producer) feed(ctx context.Context, source Source) {
	for number := int64(1); ; number++ {
		r, err := source()
		if errors.Is(err, io.EOF) {
			p.end(nil)
			return
		}
		if err == nil && p.Partition >= 0 {
			r.Partition = p.Partition
		} else if err == nil && p.Partition == FromInput {
			_, err = p.topic.Select([]int32{r.Partition})
		}
		if err != nil {
			p.end(exit.Failed("correct the input; `skiff topic produce --help` describes the formats",
				"record %d of the input: %v", number, err))
			return
		}
		if !p.send(ctx, r, number) {
			return
		}
	}
}

// send reports whether it has sent the record.
func (p *producer) send(ctx context.Context, r *kgo.Record, number int64) bool {
	large := encodedBytesMax(r) > p.batchBytes
	if large && p.batched.Flush(ctx) != nil { // keeps the order
		return false
	}
	p.mu.Lock()
	open := !p.hasEnded()
	if open {
		p.sent++
	}
	p.mu.Unlock()
	if open && large {
		p.settle(r, number, p.single.ProduceSync(ctx, r).FirstErr())
	} else if open {
		p.batched.Produce(ctx, r, func(r *kgo.Record, err error) { p.settle(r, number, err) })
	}
	return open
}

// encodedBytesMax is an upper bound on the size of a batch with only this record.
func encodedBytesMax(r *kgo.Record) int {
	n := batchFramingBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += headerFramingBytes + len(h.Key) + len(h.Value)
	}
	return n
}

// settle records the outcome of a record.
func (p *producer) settle(r *kgo.Record, number int64, err error) {
	if err != nil {
		p.end(refusal(number, err))
	} else if p.Acknowledged != nil {
		p.Acknowledged(r.Partition, r.Offset)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.settled++; err != nil {
		return
	}
	w := p.written[r.Partition]
	if w == nil {
		w = &Written{Topic: p.topic.Name, Partition: r.Partition, FirstOffset: r.Offset}
		p.written[r.Partition] = w
	}
	w.Records, w.LastOffset = w.Records+1, r.Offset
}

// refusal explains why a record has failed. All records of a batch fail together, and number is the first of them.
func refusal(number int64, err error) *exit.Error {
	fix := advice.ForError(err)
	switch {
	case errors.Is(err, kerr.MessageTooLarge), errors.Is(err, kerr.RecordListTooLarge):
		fix = "raise the limit with `skiff config set topic NAME max.message.bytes=BYTES`, or pass --compression"
	case errors.Is(err, kerr.InvalidRecord):
		fix = "a compacted topic needs a key in each record; pass --key or --key-separator"
	case errors.Is(err, kerr.PolicyViolation):
		fix = "a topic that follows a mirror is read-only until `skiff mirror promote`; `skiff topic list` shows that"
	case errors.Is(err, kerr.InvalidTimestamp):
		fix = "`skiff config get topic NAME` shows the limits message.timestamp.before.max.ms and message.timestamp.after.max.ms"
	}
	return exit.Failed(fix, "the batch with record %d of the input was refused: %s", number, advice.KafkaMessage(err, ""))
}

// end stops the sending of further records. The first failure is kept.
func (p *producer) end(failure *exit.Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.failure = cmp.Or(p.failure, failure); !p.hasEnded() {
		close(p.ended)
	}
}

func (p *producer) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// await returns when the sending has ended and all records are settled, or when none was settled for too long.
func (p *producer) await(ctx context.Context) {
	tick := time.NewTicker(leaderPause)
	defer tick.Stop()
	ended, progress, before := p.ended, time.Now(), int64(0)
	flushed := make(chan error, 1)
	for {
		select {
		case <-tick.C:
		case <-flushed:
		case <-ended:
			ended = nil
			go func() { flushed <- p.batched.Flush(ctx) }() // does not wait for linger or for the next tick
		}
		p.mu.Lock()
		settled, pending := p.settled, p.sent-p.settled
		p.mu.Unlock()
		switch {
		case pending == 0 && ended == nil:
			return
		case pending == 0 || settled > before:
			progress, before = time.Now(), settled
		case time.Since(progress) >= p.Patience:
			p.end(exit.Failed("`skiff doctor` shows partitions without a leader or with too few in-sync replicas; --timeout sets the wait",
				"topic %s has acknowledged no record for %v", p.topic.Name, p.Patience))
			return
		}
	}
}

// result must be called before the clients are closed, which fails the records that have no outcome.
func (p *producer) result() ([]Written, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	written, total := []Written{}, int64(0)
	for _, partition := range slices.Sorted(maps.Keys(p.written)) {
		written = append(written, *p.written[partition])
		total += p.written[partition].Records
	}
	if p.failure == nil {
		return written, nil
	}
	failure := *p.failure
	failure.Cause += fmt.Sprintf("; records written: %d", total)
	if failed := p.settled - total; failed > 0 {
		failure.Cause += fmt.Sprintf(", failed: %d", failed)
	}
	if unknown := p.sent - p.settled; unknown > 0 {
		failure.Cause += fmt.Sprintf(", possibly written: %d", unknown)
	}
	return written, &failure
}
