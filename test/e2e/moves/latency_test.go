package moves

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	latency  = flag.Bool("latency", false, "measure the latency of a producer during moves")
	copyRate = flag.Int("copy-rate", 0, "reassignment.max.bytes.per.second for -latency; 0 means its default")
)

// A producer sends 1,000 records of 1 KiB a second, with acks=all, while a fourth broker is filled. The time with
// moves ends after the last change of a leader. This is a benchmark, so no latency fails it.
func TestProduceLatencyDuringMoves(t *testing.T) {
	if !*latency {
		t.Skip("run `make bench SUITE=moves`")
	}
	const baseline = 8 * time.Second
	topic := filled{"orders", 24, 3, 640 << 20}
	b := startBalanced(t, harness.Options{Controllers: 1, Set: []string{"leader.imbalance.check.interval.seconds=1"}},
		[]filled{topic}, 1, 2, 3)
	if *copyRate > 0 {
		b.set(t, fmt.Sprint("reassignment.max.bytes.per.second=", *copyRate))
	}
	syscall.Sync() // the writes of the filling must not slow down the baseline
	p := startProbe(t, b.BootstrapServers(), topic)
	<-time.After(time.Second)
	began := time.Now()
	<-time.After(baseline)
	before := p.percentiles(began, time.Now())

	b.set(t, "balance.mode=auto")
	b.awaitMove(t)
	began = time.Now()
	b.await(t, "the replicas have moved", b.inSync)
	b.awaitEven(t, 1, 2, 3, 4)
	b.await(t, "the preferred replicas lead", func(img *fsm.Image) error {
		partitions, err := partitionsOf(img, topic.name)
		if i := slices.IndexFunc(partitions, func(p fsm.Partition) bool { return p.Leader != p.Replicas[0] }); i >= 0 {
			return fmt.Errorf("partition %d is %v", i, partitions[i])
		}
		return err
	})
	ended := time.Now()
	<-time.After(baseline)
	during, after := p.percentiles(began, ended), p.percentiles(ended.Add(time.Second), time.Now())
	b.report.note("before: %+v", before)
	b.report.note("during: %+v", during)
	b.report.note("after:  %+v", after)
	b.report.note("p99 during %.1f s with %d moves is %.2f times that before, and %.2f times that after",
		ended.Sub(began).Seconds(), len(b.seen.moves()),
		float64(during.p99)/float64(before.p99), float64(during.p99)/float64(after.p99))
}

// probe sends a record each millisecond without waiting for the last, so that a pause counts for every record in it.
type probe struct {
	// mu guards samples.
	mu      sync.Mutex
	samples []sample
}

type sample struct {
	sent time.Time
	took time.Duration
}

func startProbe(t *testing.T, seeds []string, topic filled) *probe {
	client, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic(topic.name), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	p, value := &probe{}, make([]byte, 1<<10)
	var sending sync.WaitGroup
	t.Cleanup(func() { sending.Wait(); client.Close() })
	sending.Go(func() {
		tick := time.Tick(time.Millisecond)
		for n := 0; t.Context().Err() == nil; n++ {
			sent := <-tick
			client.Produce(t.Context(),
				&kgo.Record{Partition: int32(n % topic.partitions), Value: value}, func(_ *kgo.Record, err error) {
					if err != nil && t.Context().Err() == nil {
						t.Errorf("produce: %v", err)
					}
					p.mu.Lock()
					defer p.mu.Unlock()
					p.samples = append(p.samples, sample{sent, time.Since(sent)})
				})
		}
	})
	return p
}

type percentiles struct {
	records             int
	p50, p99, p999, max time.Duration
}

// percentiles describes the records that were sent in a period.
func (p *probe) percentiles(from, to time.Time) percentiles {
	p.mu.Lock()
	defer p.mu.Unlock()
	var took []time.Duration
	for _, s := range p.samples {
		if s.sent.After(from) && s.sent.Before(to) {
			took = append(took, s.took)
		}
	}
	slices.Sort(took)
	n := len(took)
	return percentiles{n, took[n/2], took[n*99/100], took[n*999/1000], took[n-1]}
}

func (p percentiles) String() string {
	return fmt.Sprintf("%d records, p50 %v, p99 %v, p99.9 %v, max %v", p.records, p.p50, p.p99, p.p999, p.max)
}
