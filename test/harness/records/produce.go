package records

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// ProducerOptions configures a Producer.
type ProducerOptions struct {
	// Seeds are the bootstrap servers, as host:port.
	Seeds []string
	// Topic to produce to.
	Topic string
	// Producer identifies this producer in its records. It must be unique within a test.
	Producer uint32
	// InFlight bounds the records sent and not yet answered.
	InFlight int
	// PerSecond limits the rate of Run, in records per second. 0 means no limit.
	PerSecond int
	// ValueBytes is the size of each value, at least 16.
	ValueBytes int
	// Client holds further options of the client, for example a compression.
	Client []kgo.Opt
}

// Producer sends numbered records with acks=all and idempotence, and remembers which were acknowledged.
type Producer struct {
	options ProducerOptions
	client  *kgo.Client

	// mu guards what follows.
	mu    sync.Mutex
	acked []Acked
	errs  []error
	sent  uint64
	// reached counts what was acknowledged in each partition.
	reached map[int32]int
}

// NewProducer returns a Producer that connects on first use. It fails only on invalid options.
func NewProducer(o ProducerOptions) (*Producer, error) {
	opts := append([]kgo.Opt{
		kgo.SeedBrokers(o.Seeds...),
		kgo.DefaultProduceTopic(o.Topic),
		kgo.RequiredAcks(kgo.AllISRAcks()),
		kgo.MaxBufferedRecords(o.InFlight),
		kgo.RecordPartitioner(kgo.StickyKeyPartitioner(nil)),
	}, o.Client...)
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return nil, fmt.Errorf("producer %d: %w", o.Producer, err)
	}
	return &Producer{options: o, client: client, reached: map[int32]int{}}, nil
}

// Run sends until ctx is done. It then waits for outstanding responses until drain is done.
func (p *Producer) Run(ctx, drain context.Context) error {
	began := time.Now()
	for ctx.Err() == nil {
		p.sendOne(drain)
		p.pace(ctx, began)
	}
	return p.flush(drain)
}

// pace limits the rate to PerSecond. It checks every 100 records, because a timer costs more than a record.
func (p *Producer) pace(ctx context.Context, began time.Time) {
	sent := p.Sent()
	if p.options.PerSecond <= 0 || sent%100 != 0 {
		return
	}
	due := began.Add(time.Duration(sent) * time.Second / time.Duration(p.options.PerSecond))
	timer := time.NewTimer(time.Until(due))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
}

// Send sends n records and waits for their answers.
func (p *Producer) Send(ctx context.Context, n int) error {
	for range n {
		if ctx.Err() != nil {
			break
		}
		p.sendOne(ctx)
	}
	return p.flush(ctx)
}

func (p *Producer) flush(ctx context.Context) error {
	if err := p.client.Flush(ctx); err != nil {
		return fmt.Errorf("producer %d: wait for answers: %w", p.options.Producer, err)
	}
	return p.Err()
}

// sendOne blocks while InFlight records are unacknowledged. It uses the drain context, because a canceled record could
// still be written.
func (p *Producer) sendOne(drain context.Context) {
	p.mu.Lock()
	id := ID{Producer: p.options.Producer, Sequence: p.sent}
	p.sent++
	p.mu.Unlock()
	key := binary.BigEndian.AppendUint64(nil, id.Sequence%64) // 64 keys: every partition of a usual topic gets some
	record := &kgo.Record{Key: key, Value: EncodeValue(id, p.options.ValueBytes)}
	p.client.Produce(drain, record, func(r *kgo.Record, err error) { p.answered(id, r, err) })
}

func (p *Producer) answered(id ID, r *kgo.Record, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.errs = append(p.errs, fmt.Errorf("record %v: %w", id, err))
		return
	}
	p.acked = append(p.acked, Acked{ID: id, Partition: r.Partition, Offset: r.Offset})
	p.reached[r.Partition]++
}

// Acked returns what was acknowledged so far.
func (p *Producer) Acked() []Acked {
	p.mu.Lock()
	defer p.mu.Unlock()
	return append([]Acked(nil), p.acked...)
}

// Reached returns, for each partition, how many records were acknowledged so far.
func (p *Producer) Reached() map[int32]int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.reached)
}

// Sent returns the number of records sent so far.
func (p *Producer) Sent() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sent
}

// Err returns the errors of failed records.
func (p *Producer) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return errors.Join(p.errs...)
}

// Close closes the client and abandons the records in flight.
func (p *Producer) Close() { p.client.Close() }
