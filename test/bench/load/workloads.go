package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// manyPartitions and smallRecordBytes define the partitions workload.
	manyPartitions   = 1000
	smallRecordBytes = 100
	// clockInterval is the number of records between two checks of the clock.
	clockInterval = 64
)

// mainTopic creates the topic for the produce, consume and latency workloads, and returns its name.
func (l *loader) mainTopic(ctx context.Context) (string, error) {
	name := fmt.Sprintf("%s-%d-%d-%s", l.prefix, l.partitions, l.recordBytes, l.compression)
	return name, l.ensureTopic(ctx, name, l.partitions)
}

// producer returns an idempotent client with acks=all.
func (l *loader) producer(topic string, linger time.Duration, opts ...kgo.Opt) (*kgo.Client, error) {
	codecs := map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "lz4": kgo.Lz4Compression(), "snappy": kgo.SnappyCompression(),
		"gzip": kgo.GzipCompression(), "zstd": kgo.ZstdCompression(),
	}
	codec, ok := codecs[l.compression]
	if !ok {
		return nil, fmt.Errorf("unknown compression %q: expected none, lz4, snappy, gzip or zstd", l.compression)
	}
	return kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(l.brokers...), kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(linger),
		kgo.ProducerBatchMaxBytes(int32(l.batchBytes)), kgo.ProducerBatchCompression(codec),
	}, opts...)...)
}

// produce sends records as fast as the cluster accepts them.
func produce(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
	topic, err := l.mainTopic(ctx)
	if err != nil {
		return nil, err
	}
	client, err := l.producer(topic, l.linger)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (totals, error) { return l.send(ctx, client, l.value[:l.recordBytes]) }, nil
}

// partitions returns a workload that sends records of the given size to many partitions in turn, so that every batch is
// small.
func partitions(recordBytes int, opts ...kgo.Opt) workload {
	return func(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
		topic := l.prefix + "-many"
		if err := l.ensureTopic(ctx, topic, manyPartitions); err != nil {
			return nil, err
		}
		client, err := l.producer(topic, l.linger, append([]kgo.Opt{kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}, opts...)...)
		if err != nil {
			return nil, err
		}
		return func(ctx context.Context) (totals, error) { return l.send(ctx, client, l.value[:recordBytes]) }, nil
	}
}

// connectedProducer returns a producer that does not linger. An unmeasured first record has loaded the metadata and
// opened a connection.
func (l *loader) connectedProducer(ctx context.Context, topic string, opts ...kgo.Opt) (*kgo.Client, error) {
	client, err := l.producer(topic, 0, opts...)
	if err != nil {
		return nil, err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Value: l.value[:l.recordBytes]}).FirstErr(); err != nil {
		client.Close()
		return nil, err
	}
	return client, nil
}

// send produces value until the run ends, waits for the acknowledgements and closes the client.
func (l *loader) send(ctx context.Context, client *kgo.Client, value []byte) (totals, error) {
	defer client.Close()
	var a ackCounter
	end := time.Now().Add(l.span)
	for sent := int64(0); sent*int64(len(value)) < l.bytesMax; sent++ {
		if sent%clockInterval == 0 && (time.Now().After(end) || ctx.Err() != nil) {
			break
		}
		client.Produce(ctx, &kgo.Record{Value: value}, a.count)
	}
	err := flush(ctx, client)
	records := a.records.Load()
	return totals{records: records, errors: a.errors.Load(), bytes: records * int64(len(value))}, err
}

func flush(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	if err := client.Flush(ctx); err != nil {
		return fmt.Errorf("wait for the last acknowledgements: %w", err)
	}
	return nil
}

// latency sends records on a fixed schedule, without waiting for acknowledgements. Waiting would hide the delay of the
// records that were due during a stall (coordinated omission).
func latency(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
	topic, err := l.mainTopic(ctx)
	if err != nil {
		return nil, err
	}
	client, err := l.connectedProducer(ctx, topic)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context) (totals, error) {
		defer client.Close()
		var mu sync.Mutex
		var m totals
		began := time.Now()
		for i := range int64(l.span.Seconds() * float64(l.rate)) {
			due := began.Add(time.Duration(i) * time.Second / time.Duration(l.rate))
			if wait := time.Until(due); wait > 0 {
				if err := pause(ctx, wait); err != nil {
					return m, err
				}
			}
			client.Produce(ctx, &kgo.Record{Value: l.value[:l.recordBytes]}, func(_ *kgo.Record, err error) {
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					m.errors++
					return
				}
				m.records++
				m.latencies = append(m.latencies, time.Since(due))
			})
		}
		err := flush(ctx, client)
		mu.Lock()
		defer mu.Unlock()
		m.bytes = m.records * int64(l.recordBytes)
		return m, err
	}, nil
}

// consume reads the whole topic repeatedly for -seconds. A single pass would be too short to measure.
func consume(ctx context.Context, l *loader) (func(context.Context) (totals, error), error) {
	topic, err := l.mainTopic(ctx)
	if err != nil {
		return nil, err
	}
	ends, err := l.admin.ListEndOffsets(ctx, topic)
	if err == nil {
		err = ends.Error()
	}
	if err != nil {
		return nil, fmt.Errorf("end offsets of %s: %w", topic, err)
	}
	starts := map[int32]kgo.Offset{}
	left := int64(0)
	for partition, end := range ends[topic] {
		starts[partition] = kgo.NewOffset().At(0)
		left += end.Offset
	}
	if left == 0 {
		return nil, errors.New("the topic is empty; run the produce workload before consume")
	}
	return func(ctx context.Context) (totals, error) {
		ctx, cancel := context.WithTimeout(ctx, l.span)
		defer cancel()
		var m totals
		for ctx.Err() == nil {
			if err := l.readTopic(ctx, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: starts}), left, &m); err != nil {
				return m, err
			}
		}
		return m, nil
	}, nil
}

// readTopic reads n records with a new consumer, or fewer if ctx ends, and adds them to m.
func (l *loader) readTopic(ctx context.Context, from kgo.Opt, n int64, m *totals) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(l.brokers...), from)
	if err != nil {
		return err
	}
	defer client.Close()
	for end := m.records + n; m.records < end && ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil && ctx.Err() == nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			m.records++
			m.bytes += int64(len(r.Value))
		})
	}
	return nil
}
