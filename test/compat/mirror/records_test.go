package mirror

import (
	"fmt"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/test/harness"
)

// pair is a source and the cluster that mirrors it.
type pair struct {
	kafka *harness.Kafka
	old   side
	here  *target
}

func startPair(t *testing.T, kafka harness.KafkaOptions, skiff harness.Options) pair {
	t.Helper()
	p := pair{kafka: harness.StartKafka(t, kafka), here: startTarget(t, skiff)}
	p.old = connect(t, p.kafka.Servers)
	return p
}

// The subtests share the two clusters. Each has its own mirror.
func TestMirrorOfOneBroker(t *testing.T) {
	forEachKafka(t, func(t *testing.T, jars string) {
		p := startPair(t, harness.KafkaOptions{Jars: jars, Set: []string{
			"log.retention.hours=720", "log.cleaner.backoff.ms=200",
		}}, harness.Options{Brokers: 1})
		t.Run("follows a topic", p.followsATopic)
		t.Run("Java reads the same", p.javaReadsTheSame)
		t.Run("a group continues", p.aGroupContinues)
		t.Run("librdkafka reads past aborts", p.librdkafkaReadsPastAborts)
		t.Run("defaults are copied", p.defaultsAreCopied)
		t.Run("a recreated topic stops", p.aRecreatedTopicStops)
	})
}

func (p pair) followsATopic(t *testing.T) {
	p.old.create(t, "orders", 1)
	p.old.produce(t, numbered("orders", "before", 100))
	p.here.mirror(t, "thin", p.old, "--topics", "orders")
	p.here.awaitCopy(t, p.old, "orders")

	grown, err := p.old.admin.UpdatePartitions(within(t), 2, "orders")
	must(t, err)
	must(t, grown.Error())
	later := numbered("orders", "after", 100)
	for i, r := range later {
		r.Partition = int32(i % 2)
	}
	eventually(t, "the source has the new partition", func() error {
		ends, err := offsetsOf(p.old.admin.ListEndOffsets(within(t), "orders"))
		if err == nil && len(ends) != 2 {
			return fmt.Errorf("it has %v", ends)
		}
		return err
	})
	p.old.produce(t, later)
	p.here.awaitCopy(t, p.old, "orders")
	same(t, "records", p.here.read(t, "orders"), p.old.read(t, "orders"))
}

// readWithJava returns a sorted line for each record that a group reads.
func readWithJava(t *testing.T, s side, group string, most int, topics ...string) []string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "records")
	args := append([]string{"testdata/Read.java", s.bootstrap(), file, group, fmt.Sprint(most)}, topics...)
	if code := run(t, java(t, args...)).Wait(t); code != 0 {
		t.Fatalf("the consumer exited with %d", code)
	}
	text, err := os.ReadFile(file)
	must(t, err)
	return slices.Sorted(strings.Lines(string(text)))
}

func (p pair) javaReadsTheSame(t *testing.T) {
	// Each function fills a topic, and returns the number of records that a consumer gets.
	shapes := map[string]func(*testing.T, string) int{
		"log-codecs": p.fillWithCodecs, "log-compacted": p.fillAndCompact, "log-transactions": p.fillWithTransactions,
		"log-cut": p.fillAndCutABatch, "log-empty": p.fillAndEmpty, "log-above": p.fillAboveInt32,
	}
	topics, total := slices.Sorted(maps.Keys(shapes)), 0
	// log-above is the first, because it kills the source. Kafka then forgets recent start offsets.
	for _, topic := range topics {
		total += shapes[topic](t, topic)
	}
	p.here.mirror(t, "logs", p.old, "--topics", "log-.*")
	p.here.awaitCopy(t, p.old, topics...)
	want := readWithJava(t, p.old, "there", math.MaxInt32, topics...)
	if len(want) != total {
		t.Fatalf("the source has %d records, want %d", len(want), total)
	}
	same(t, "records", readWithJava(t, p.here.side, "here", math.MaxInt32, topics...), want)

	// A new leader compares each log with the source before it continues.
	p.here.Kill("b1")
	p.here.Restart("b1")
	for _, topic := range topics {
		p.old.produce(t, []*kgo.Record{{Topic: topic, Key: []byte("later")}})
	}
	p.here.awaitCopy(t, p.old, topics...)
	t.Run("verify and promote", func(t *testing.T) {
		p.here.skiff(t, "mirror", "verify", "logs")
		p.here.skiff(t, "mirror", "promote", "logs", "log-.*")
		for _, topic := range topics { // a new producer gets an id that the source has used
			here, there := numbered(topic, "next", 1), numbered(topic, "next", 1)
			p.here.produce(t, here)
			p.old.produce(t, there)
			if here[0].Offset != there[0].Offset {
				t.Errorf("%s continues at %d, and on the source at %d", topic, here[0].Offset, there[0].Offset)
			}
		}
	})
}

func (p pair) fillWithCodecs(t *testing.T, topic string) int {
	p.old.create(t, topic, 1, "message.timestamp.type=LogAppendTime")
	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	for i, codec := range codecs {
		p.old.produce(t, numbered(topic, fmt.Sprint("codec", i), 500), kgo.ProducerBatchCompression(codec))
	}
	return 500 * len(codecs)
}

// fillAndCompact leaves gaps inside and between batches, and a tombstone. It waits until nothing remains to compact, so
// that the pace of each side does not matter.
func (p pair) fillAndCompact(t *testing.T, topic string) int {
	p.old.create(t, topic, 1, "cleanup.policy=compact", "segment.ms=60000", "min.cleanable.dirty.ratio=0")
	for _, n := range []int{200, 40, 40, 20, 5} {
		records := numbered(topic, "version", n)
		records[n-1].Value = nil
		for _, r := range records {
			r.Timestamp = time.Now().Add(-time.Hour)
		}
		p.old.produce(t, records)
	}
	p.old.produce(t, []*kgo.Record{{Topic: topic, Key: []byte("its time starts a segment")}})
	const keys = 51
	eventually(t, "the source has compacted "+topic, func() error {
		if n := len(p.old.read(t, topic)); n != keys {
			return fmt.Errorf("it has %d records", n)
		}
		return nil
	})
	return keys
}

// transact writes records in a transaction, which it leaves open.
func transact(t *testing.T, client *kgo.Client, records []*kgo.Record) {
	t.Helper()
	must(t, client.BeginTransaction())
	must(t, client.ProduceSync(within(t), records...).FirstErr())
}

// fillWithTransactions interleaves the transactions of three producers with plain records. The last one aborts.
func (p pair) fillWithTransactions(t *testing.T, topic string) (committed int) {
	p.old.create(t, topic, 1)
	plain := p.old.client(t)
	var clients []*kgo.Client
	for i := range 3 {
		clients = append(clients, p.old.client(t, kgo.TransactionalID(fmt.Sprint(topic, i))))
	}
	for round := range 8 { // the bits of the round say which producers abort
		for i, client := range clients {
			transact(t, client, numbered(topic, fmt.Sprint("first", round, i), 10))
		}
		must(t, plain.ProduceSync(within(t), numbered(topic, "plain", 5)...).FirstErr())
		committed += 5
		for i, client := range clients {
			must(t, client.ProduceSync(within(t), numbered(topic, fmt.Sprint("second", round, i), 10)...).FirstErr())
			commit := round>>i&1 == 0
			must(t, client.EndTransaction(within(t), kgo.TransactionEndTry(commit)))
			if commit {
				committed += 20
			}
		}
	}
	eventually(t, "the source has written the markers", func() error {
		stable, err := offsetsOf(p.old.admin.ListCommittedOffsets(within(t), topic))
		if want := int64(8 * (3*21 + 5)); err == nil && stable[partition{topic, 0}] != want {
			return fmt.Errorf("it is stable up to %v, want %d", stable, want)
		}
		return err
	})
	return committed
}

func (p pair) deleteBefore(t *testing.T, topic string, offset int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	deleted, err := p.old.admin.DeleteRecords(within(t), offsets)
	must(t, err)
	must(t, deleted.Error())
}

func (p pair) fillAndCutABatch(t *testing.T, topic string) int {
	p.old.create(t, topic, 1)
	p.old.produce(t, numbered(topic, "deleted", 100))
	p.old.produce(t, numbered(topic, "cut", 100))
	p.deleteBefore(t, topic, 137)
	return 63
}

// fillAndEmpty leaves one partition whose records are all deleted, and one that never had any.
func (p pair) fillAndEmpty(t *testing.T, topic string) int {
	p.old.create(t, topic, 2)
	p.old.produce(t, numbered(topic, "deleted", 100))
	p.deleteBefore(t, topic, 100)
	return 0
}

// fillAboveInt32 gives the log a first segment whose name is a large offset.
func (p pair) fillAboveInt32(t *testing.T, topic string) int {
	const start = 5_000_000_000
	p.old.create(t, topic, 1)
	p.kafka.Kill(1)
	dir := filepath.Join(p.kafka.DataDir(1), topic+"-0")
	files, err := filepath.Glob(filepath.Join(dir, "0*"))
	must(t, err)
	for _, file := range files {
		must(t, os.Remove(file))
	}
	must(t, os.WriteFile(filepath.Join(dir, fmt.Sprintf("%020d.log", start)), nil, 0o600))
	p.kafka.Restart(1)
	records := numbered(topic, "high", 100)
	if p.old.produce(t, records); records[0].Offset != start {
		t.Fatalf("the source starts at %d, want %d", records[0].Offset, start)
	}
	return len(records)
}

// The Java consumer commits the source's leader epoch. With that epoch it would see a truncation here, and start again.
func (p pair) aGroupContinues(t *testing.T) {
	p.old.create(t, "jobs", 1)
	p.here.mirror(t, "jobs", p.old, "--topics", "jobs")
	p.here.awaitCopy(t, p.old, "jobs")
	p.here.StopNode("b1") // the records get a higher leader epoch here
	p.here.Restart("b1")
	p.old.produce(t, numbered("jobs", "job", 3000))
	p.here.awaitCopy(t, p.old, "jobs")
	first := readWithJava(t, p.old, "workers", 1234, "jobs")
	p.here.awaitOffset(t, "workers", "jobs", 1234)
	rest := readWithJava(t, p.here.side, "workers", math.MaxInt32, "jobs")
	same(t, "records", append(first, rest...), readWithJava(t, p.old, "all", math.MaxInt32, "jobs"))
}

// librdkafka fails with MSG_SIZE_TOO_LARGE if it gets many responses without records.
func (p pair) librdkafkaReadsPastAborts(t *testing.T) {
	p.old.create(t, "aborts", 1)
	p.old.produce(t, numbered("aborts", "before", 1))
	p.here.mirror(t, "aborts", p.old, "--topics", "aborts")
	p.here.awaitCopy(t, p.old, "aborts")
	kcat := func() *harness.Process {
		return run(t, exec.Command("kcat", "-C", "-b", p.here.bootstrap(),
			"-t", "aborts", "-q", "-u", "-c", "2", "-f", `%o %s\n`))
	}
	waiting := kcat()
	waiting.AwaitLine(t, "before")

	client := p.old.client(t, kgo.TransactionalID("aborts"), kgo.TransactionTimeout(patience),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	large, value := numbered("aborts", "", 1000), make([]byte, 100_000)
	for _, r := range large {
		r.Value = value
	}
	transact(t, client, large)
	must(t, client.EndTransaction(within(t), kgo.TryAbort))
	for range 25 {
		transact(t, client, numbered("aborts", "aborted", 3))
		must(t, client.EndTransaction(within(t), kgo.TryAbort))
		p.here.awaitCopy(t, p.old, "aborts")
	}
	last := numbered("aborts", "after", 1)
	p.old.produce(t, last)
	want := fmt.Sprintf("0 before-0\n%d after-0\n", last[0].Offset)
	for _, consumer := range []*harness.Process{waiting, kcat()} {
		if code := consumer.Wait(t); code != 0 || consumer.Output() != want {
			t.Errorf("kcat exited with %d and printed %q, want %q", code, consumer.Output(), want)
		}
	}
	if copied, err := p.here.metric(`skiff_mirror_copied_bytes_total{mirror="aborts"}`); err != nil || copied > 1<<20 {
		t.Errorf("the mirror has stored %v bytes (%v), want no aborted records", copied, err)
	}
}
