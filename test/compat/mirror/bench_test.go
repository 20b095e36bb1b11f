package mirror

import (
	"cmp"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/bench/measure"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	benchMB = flag.Int("mb", 0, "run the benchmark, with this many MB of records before compression for the first copy")
	turn    = flag.Duration("turn", 10*time.Second, "duration of each round of a latency")
)

const (
	recordBytes = 1000
	// perSecond is the rate of records while a latency is measured.
	perSecond = 2000
	// limitedMiB is the value of --rate, in MiB/s.
	limitedMiB = 20
	// rounds is how often each latency is measured. One stall of the machine decides the p99 of a single round.
	rounds = 3
)

var fastJVM = []string{"-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"}

// figures are the results of one way to copy.
type figures struct {
	mbPerSecond, cpuSecondsPerGB float64
	lag                          latency
}

// latency is in ms.
type latency struct{ p50, p99 float64 }

// inRounds returns the median of each percentile, and logs the rounds.
func inRounds(t *testing.T, what string, measure func() latency) latency {
	var p50, p99 []float64
	for range rounds {
		l := measure()
		p50, p99 = append(p50, l.p50), append(p99, l.p99)
	}
	t.Logf("%s: p50 %.1f, p99 %.1f", what, p50, p99)
	slices.Sort(p50)
	slices.Sort(p99)
	return latency{p50[rounds/2], p99[rounds/2]}
}

// A mirror and MirrorMaker 2 take turns between the same two clusters, which have one broker each.
func TestBenchmarkBesideMirrorMaker(t *testing.T) {
	if *benchMB == 0 {
		t.Skip("run `make long SUITE=mirror-bench`")
	}
	p := startPair(t, harness.KafkaOptions{Jars: jarsOf(t, "kraft"), JVM: fastJVM}, harness.Options{
		Brokers: 1, Set: []string{"mirror.topics.interval.ms=30000", "mirror.groups.interval.ms=10000"},
	})
	p.fill(t, "bulk", *benchMB)
	p.old.create(t, "live", 12)
	pids := []int{p.kafka.PID(1), p.here.Node("c1").PID, p.here.Node("b1").PID}

	maker := p.startMirrorMaker(t)
	theirs := p.measureCopy(t, "old.bulk", append(pids, maker.PID()))
	theirs.lag = p.measureLag(t, p.here.side, "old.live")
	maker.Kill()

	direct := p.measureLag(t, p.old, "live")
	// The command waits for the brokers' reports, and much of the copy is done by then.
	file := p.here.writeSource(t, "old", "bootstrap.servers="+p.old.bootstrap())
	create := exec.Command(harness.Binary(t), "mirror", "create", "old", "--topics", "bulk|live", "--force",
		"--source-config", file)
	create.Env = append(os.Environ(), "SKIFF_DATA="+p.here.Dir())
	run(t, create)
	ours := p.measureCopy(t, "bulk", pids)
	ours.lag = p.measureLag(t, p.here.side, "live")
	alone, beside := p.measureProducers(t)

	row := func(what string, a, b float64, target string) string {
		return fmt.Sprintf("| %s | %.1f | %.1f | %.2f | %s |\n", what, a, b, a/b, target)
	}
	t.Log("\n| what | mirror | MirrorMaker 2 | ratio | target |\n|---|---|---|---|---|\n" +
		row("first copy of lz4 batches, MB/s", ours.mbPerSecond, theirs.mbPerSecond, "at least 3") +
		row("CPU seconds for each GB, all processes", ours.cpuSecondsPerGB, theirs.cpuSecondsPerGB, "at most 0.3") +
		row("median lag at 2,000 records/s, ms", ours.lag.p50, theirs.lag.p50, "") +
		row("p99 lag, ms", ours.lag.p99, theirs.lag.p99, "at most 0.5") +
		fmt.Sprintf("\nA consumer of the source itself: median %.1f ms, p99 %.1f ms\n", direct.p50, direct.p99) +
		"\n| what | during a first copy | without | ratio | target |\n|---|---|---|---|---|\n" +
		row(fmt.Sprintf("produce p99 on another topic, --rate %dMiB, ms", limitedMiB), beside.p99, alone.p99, "at most 1.5") +
		fmt.Sprintf("\npromote of 100 partitions: %.2f s, target under 3 s", p.measurePromotion(t).Seconds()))
}

// fill writes records that lz4 compresses to about half.
func (p pair) fill(t *testing.T, topic string, mb int) {
	p.old.create(t, topic, 12)
	client, random := p.old.client(t, kgo.ProducerBatchCompression(kgo.Lz4Compression())), rand.NewChaCha8([32]byte{})
	var result kgo.FirstErrPromise
	for i := range mb * 1e6 / recordBytes {
		value := make([]byte, recordBytes)
		_, _ = random.Read(value[:recordBytes/2])
		client.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(i / 100 % 12), Value: value}, result.Promise())
	}
	must(t, result.Err())
	syscall.Sync()
}

// startMirrorMaker gives MirrorMaker 2 large batches and a task for each core, and turns off all its other work.
func (p pair) startMirrorMaker(t *testing.T) *harness.Process {
	config := filepath.Join(t.TempDir(), "mm2.properties")
	must(t, os.WriteFile(config, fmt.Appendf(nil, `clusters=old,new
old.bootstrap.servers=%s
new.bootstrap.servers=%s
old->new.enabled=true
old->new.topics=bulk,live
tasks.max=%d
new.producer.compression.type=lz4
new.producer.batch.size=524288
new.producer.linger.ms=0
old.consumer.max.poll.records=5000
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
sync.topic.acls.enabled=false
replication.factor=1
offset-syncs.topic.replication.factor=1
heartbeats.topic.replication.factor=1
checkpoints.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
`, p.old.bootstrap(), p.here.bootstrap(), runtime.NumCPU()), 0o600))
	return run(t, exec.Command("java", append(slices.Clone(fastJVM), "-cp", jarsOf(t, "mirrormaker")+"/*",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "org.apache.kafka.connect.mirror.MirrorMaker", config,
		"--clusters", "new")...))
}

// count returns the sum of the end offsets of a topic, or 0 if it does not exist yet.
func (s side) count(t *testing.T, topic string) (sum int64) {
	ends, _ := offsetsOf(s.admin.ListEndOffsets(within(t), topic))
	for _, end := range ends {
		sum += end
	}
	return sum
}

// measureCopy leaves out the first fifth of the copy, in which a JVM starts and compiles. The bytes are those that the
// source stores.
func (p pair) measureCopy(t *testing.T, topic string, pids []int) figures {
	total, stored := p.old.count(t, "bulk"), int64(0)
	dirs, err := p.old.admin.DescribeBrokerLogDirs(within(t), 1, nil)
	must(t, err)
	dirs.EachPartition(func(d kadm.DescribedLogDirPartition) {
		if d.Topic == "bulk" {
			stored += d.Size
		}
	})
	reach := func(want int64) (copied int64, at time.Time, cpu time.Duration) {
		harness.Eventually(t, 10*patience, fmt.Sprint(topic, " has ", want, " records"), func() error {
			if copied = p.here.count(t, topic); copied < want {
				return fmt.Errorf("it has %d", copied)
			}
			return nil
		})
		for _, pid := range pids {
			usage, err := measure.ReadUsage(pid)
			must(t, err)
			cpu += usage.CPU
		}
		return copied, time.Now(), cpu
	}
	skipped, begin, cpuBefore := reach(total / 5)
	if skipped > total/2 {
		t.Fatalf("%s had %d of %d records at the first look; raise MB", topic, skipped, total)
	}
	_, end, cpuAfter := reach(total)
	mb := float64(stored) / 1e6 * float64(total-skipped) / float64(total)
	t.Logf("%s: %.0f MB in %v", topic, mb, end.Sub(begin))
	return figures{
		mbPerSecond: mb / end.Sub(begin).Seconds(), cpuSecondsPerGB: (cpuAfter - cpuBefore).Seconds() / mb * 1000,
	}
}

// latencies collects the ages of the records of one call of steady. It leaves out the first fifth.
type latencies struct {
	begin time.Time
	mu    sync.Mutex
	all   []time.Duration
}

func (l *latencies) add(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if sent := time.Unix(0, int64(binary.BigEndian.Uint64(r.Value))); sent.Sub(l.begin) > *turn/5 {
		l.all = append(l.all, time.Since(sent))
	}
}

func (l *latencies) percentiles() latency {
	slices.Sort(l.all)
	return latency{l.all[len(l.all)/2].Seconds() * 1000, l.all[len(l.all)*99/100].Seconds() * 1000}
}

// steady produces at a fixed rate for one turn, and returns the number of records. Each starts with its time.
func (s side) steady(t *testing.T, topic string, acked func(*kgo.Record)) (sent int) {
	client := s.client(t, kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	defer client.Close()
	pace, begin := time.NewTicker(time.Millisecond), time.Now()
	defer pace.Stop()
	var failure error
	for ; time.Since(begin) < *turn; <-pace.C {
		for ; float64(sent) < time.Since(begin).Seconds()*perSecond; sent++ {
			value := make([]byte, recordBytes)
			binary.BigEndian.PutUint64(value, uint64(time.Now().UnixNano()))
			client.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: int32(sent % 12), Value: value},
				func(r *kgo.Record, err error) { failure = cmp.Or(failure, err); acked(r) })
		}
	}
	must(t, client.Flush(within(t)))
	must(t, failure)
	return sent
}

// measureLag returns the time from a send to the source until a consumer of a topic has the record.
func (p pair) measureLag(t *testing.T, s side, topic string) latency {
	return inRounds(t, "lag of "+topic, func() latency { return p.lagOfRound(t, s, topic) })
}

func (p pair) lagOfRound(t *testing.T, s side, topic string) latency {
	syscall.Sync()
	before := p.old.count(t, "live")
	eventually(t, topic+" has the earlier records", func() error {
		if got, want := s.count(t, topic), p.old.count(t, "live"); got != want {
			return fmt.Errorf("it has %d of %d", got, want)
		}
		return nil
	})
	ends, err := s.admin.ListEndOffsets(within(t), topic)
	must(t, cmp.Or(err, ends.Error()))
	consumer, ages := s.client(t, kgo.ConsumePartitions(ends.KOffsets())), latencies{begin: time.Now()}
	defer consumer.Close()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var read atomic.Int64
	var reader sync.WaitGroup
	reader.Go(func() {
		for ctx.Err() == nil {
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { ages.add(r); read.Add(1) })
		}
	})
	p.old.steady(t, "live", func(*kgo.Record) {})
	eventually(t, "the consumer has all records", func() error {
		if got, want := read.Load(), p.old.count(t, "live")-before; got != want {
			return fmt.Errorf("it has %d of %d", got, want)
		}
		return nil
	})
	stop()
	reader.Wait()
	return ages.percentiles()
}

// measureProducers returns the latency of a producer on Skiff, without and with a first copy at a limited rate.
func (p pair) measureProducers(t *testing.T) (alone, beside latency) {
	p.here.skiff(t, "mirror", "alter", "old", "--paused")
	p.fill(t, "limited", limitedMiB*2*(rounds*int(turn.Seconds())+10))
	p.here.create(t, "other", 12)
	round := func() latency {
		ages := latencies{begin: time.Now()}
		p.here.steady(t, "other", ages.add)
		return ages.percentiles()
	}
	alone = inRounds(t, "produce alone", round)
	p.here.mirror(t, "limited", p.old, "--topics", "limited", "--rate", fmt.Sprint(limitedMiB, "MiB"), "--force")
	p.here.awaitPartitions(t, "limited", "copying", 12)
	beside = inRounds(t, "produce beside a first copy", round)
	if p.here.count(t, "limited") == p.old.count(t, "limited") {
		t.Error("the copy ended before the measurement, so it was faster than --rate")
	}
	p.here.awaitCopy(t, p.old, "limited")
	return alone, beside
}

func (p pair) measurePromotion(t *testing.T) time.Duration {
	p.old.create(t, "hundred", 100)
	records := numbered("hundred", "", 1000)
	for i, r := range records {
		r.Partition = int32(i % 100)
	}
	p.old.produce(t, records)
	p.here.mirror(t, "hundred", p.old, "--topics", "hundred", "--force")
	p.here.awaitCopy(t, p.old, "hundred")
	p.here.awaitPartitions(t, "hundred", "copying", 100)
	begin := time.Now()
	p.here.skiff(t, "mirror", "promote", "hundred", "hundred")
	return time.Since(begin)
}
