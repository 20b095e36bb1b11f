package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/bench/measure"
)

const (
	// startTimeout is how long the cluster may take to start.
	startTimeout = 2 * time.Minute
	// topicDelay is the wait after creating a topic, so that all brokers learn its leaders.
	topicDelay = time.Second
	// drainTime is how long a run waits for outstanding acknowledgements at its end.
	// A cold Kafka can need a minute to open 1,000 new partitions.
	drainTime = 2 * time.Minute
)

// result is what one run measured.
type result struct {
	Label    string `json:"label"`
	Workload string `json:"workload"`
	Round    int    `json:"round"`

	Seconds float64 `json:"seconds"`
	Records int64   `json:"records"`
	// Errors counts records whose produce failed.
	Errors int64 `json:"errors"`
	// MB is the size of all values in 10^6 bytes.
	MB               float64 `json:"mb"`
	MBPerSecond      float64 `json:"mb_per_second"`
	RecordsPerSecond float64 `json:"records_per_second"`

	// ServerCPUSeconds is user and system time of all server processes.
	ServerCPUSeconds     float64 `json:"server_cpu_seconds"`
	CPUSecondsPerGB      float64 `json:"cpu_seconds_per_gb"`
	CPUSecondsPerMillion float64 `json:"cpu_seconds_per_million_records"`
	// ServerResidentMB is the memory of all server processes when the run ended.
	ServerResidentMB float64 `json:"server_resident_mb"`

	// P50Ms, P99Ms and P999Ms measure from a record's scheduled send time to its acknowledgement. Only the workloads
	// that time each record set them.
	P50Ms  float64 `json:"p50_ms,omitempty"`
	P99Ms  float64 `json:"p99_ms,omitempty"`
	P999Ms float64 `json:"p999_ms,omitempty"`
}

// totals counts the records of one run.
type totals struct {
	records, errors, bytes int64
	latencies              []time.Duration
}

// workload does the unmeasured setup of a run, and returns the function to measure.
type workload func(ctx context.Context, l *loader) (func(ctx context.Context) (totals, error), error)

var workloads = map[string]workload{
	"produce":    produce,
	"consume":    consume,
	"latency":    latency,
	"partitions": partitions(smallRecordBytes),

	"batches-16k":   withBatches(16<<10, produce),
	"batches-256k":  withBatches(256<<10, produce),
	"partitions-1k": withBatches(oneRecordBatchBytes, partitions(1<<10, kgo.MaxBufferedRecords(oneRecordBatchesMax))),
	"producers-1":   waitingProducers(1),
	"producers-48":  waitingProducers(48),
	"beside":        beside,

	"transactions-1":  transactions(1),
	"transactions-32": transactions(32),
}

// loader runs workloads on one cluster.
type loader struct {
	options
	admin *kadm.Client
	// value is the value of every record. Half of it is random, and half is zeros.
	value []byte
	// created holds the topics that are known to exist.
	created map[string]bool
}

func newLoader(ctx context.Context, o options) (*loader, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(o.brokers...))
	if err != nil {
		return nil, err
	}
	if err := awaitBrokers(ctx, kadm.NewClient(client), o.replicas); err != nil {
		client.Close()
		return nil, fmt.Errorf("wait for the cluster at %v: %w", o.brokers, err)
	}
	value := make([]byte, max(o.recordBytes, 1<<10))
	random := rand.New(rand.NewPCG(1, 2))
	for i := range value[:max(o.recordBytes, smallRecordBytes)/2] {
		value[i] = byte(random.Uint32())
	}
	return &loader{options: o, admin: kadm.NewClient(client), value: value, created: map[string]bool{}}, nil
}

// awaitBrokers waits until the cluster reports at least n live brokers.
func awaitBrokers(ctx context.Context, admin *kadm.Client, n int) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		brokers, err := admin.ListBrokers(ctx)
		if err == nil && len(brokers) >= n {
			return nil
		}
		if pause(ctx, time.Second) != nil {
			return errors.Join(fmt.Errorf("%d of %d brokers are live", len(brokers), n), err)
		}
	}
}

// warmUp runs the workloads in turn until -warm has passed. Its runs are smaller, so that they do not fill the page cache.
func (l *loader) warmUp(ctx context.Context, names []string) error {
	small := *l
	small.bytesMax /= 4
	for i, left := 0, l.warm.Seconds(); left > 0; i++ {
		r, err := small.measure(ctx, workloads[names[i%len(names)]])
		if err != nil {
			return err
		}
		left -= min(r.Seconds, 2*l.span.Seconds()) // a long wait for new partitions warms up nothing
	}
	return nil
}

func (l *loader) close() { l.admin.Close() }

// ensureTopic creates a topic if it does not exist.
func (l *loader) ensureTopic(ctx context.Context, name string, partitions int) error {
	if l.created[name] {
		return nil
	}
	configs := map[string]*string{}
	if l.durable {
		configs["flush.messages"] = new("1")
	}
	_, err := l.admin.CreateTopic(ctx, int32(partitions), int16(l.replicas), configs, name)
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return fmt.Errorf("create topic %s: %w", name, err)
	}
	l.created[name] = true
	return pause(ctx, topicDelay)
}

// measure runs one workload.
func (l *loader) measure(ctx context.Context, w workload) (result, error) {
	run, err := w(ctx, l)
	if err != nil {
		return result{}, err
	}
	before, err := l.usage()
	if err != nil {
		return result{}, err
	}
	began := time.Now()
	m, err := run(ctx)
	if err != nil {
		return result{}, err
	}
	took := time.Since(began)
	after, err := l.usage()
	if err != nil {
		return result{}, err
	}
	return m.result(took, after.CPU-before.CPU, after.ResidentBytes), nil
}

// usage returns the total resource use of all server processes.
func (l *loader) usage() (measure.Usage, error) {
	var sum measure.Usage
	for _, p := range l.processes {
		u, err := measure.ReadUsage(p.PID)
		if err != nil {
			return sum, err
		}
		sum.CPU += u.CPU
		sum.ResidentBytes += u.ResidentBytes
	}
	return sum, nil
}

func (m totals) result(took, cpu time.Duration, resident int64) result {
	f := result{
		Seconds: took.Seconds(), Records: m.records, Errors: m.errors, MB: float64(m.bytes) / 1e6,
		ServerCPUSeconds: cpu.Seconds(), ServerResidentMB: float64(resident) / 1e6,
	}
	f.MBPerSecond, f.RecordsPerSecond = f.MB/f.Seconds, float64(f.Records)/f.Seconds
	if m.records > 0 {
		f.CPUSecondsPerGB = f.ServerCPUSeconds / (float64(m.bytes) / 1e9)
		f.CPUSecondsPerMillion = f.ServerCPUSeconds / (float64(m.records) / 1e6)
	}
	if len(m.latencies) > 0 {
		slices.Sort(m.latencies)
		at := func(share float64) float64 {
			return float64(m.latencies[int(share*float64(len(m.latencies)-1))].Microseconds()) / 1e3
		}
		f.P50Ms, f.P99Ms, f.P999Ms = at(0.5), at(0.99), at(0.999)
	}
	return f
}

// ackCounter counts acknowledged and failed records.
type ackCounter struct {
	records, errors atomic.Int64
}

func (a *ackCounter) count(_ *kgo.Record, err error) {
	if err != nil {
		a.errors.Add(1)
		return
	}
	a.records.Add(1)
}

func pause(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return nil
	}
}
