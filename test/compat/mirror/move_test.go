package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/test/harness"
)

// startThreeAndThree starts three brokers on each side.
func startThreeAndThree(t *testing.T, jars string) pair {
	t.Helper()
	return startPair(t, harness.KafkaOptions{Jars: jars, Brokers: 3, Set: []string{
		"min.insync.replicas=2", "transaction.abort.timed.out.transaction.cleanup.interval.ms=1000",
	}}, harness.Options{Set: []string{"default.replication.factor=3", "min.insync.replicas=2"}})
}

// killOnBothSides kills the leader of a topic's first partition on each side. It calls meanwhile before it starts them
// again.
func (p pair) killOnBothSides(t *testing.T, topic string, meanwhile func()) {
	t.Helper()
	there, here := int(p.old.first(t, topic).Leader), p.here.BrokerNode(p.here.first(t, topic).Leader)
	p.kafka.Kill(there)
	p.here.Kill(here)
	meanwhile()
	p.kafka.Restart(there)
	p.here.Restart(here)
	p.old.awaitFullISRs(t)
	p.here.awaitFullISRs(t)
}

// first describes partition 0 of a topic, when it has a leader.
func (s side) first(t *testing.T, topic string) (first kadm.PartitionDetail) {
	t.Helper()
	eventually(t, topic+" has a leader", func() error {
		topics, err := s.admin.ListTopics(within(t), topic)
		if first = topics[topic].Partitions[0]; err == nil && first.Leader <= 0 {
			return fmt.Errorf("it is %+v", topics[topic])
		}
		return err
	})
	return first
}

// reassign takes partition 0 of a topic away from its leader, and then gives that broker a new replica.
func (c *target) reassign(t *testing.T, topic string) {
	t.Helper()
	first := c.first(t, topic)
	others := slices.DeleteFunc(first.Replicas, func(id int32) bool { return id == first.Leader })
	for _, replicas := range [][]int32{others, append([]int32{first.Leader}, others...)} {
		altered, err := c.admin.AlterPartitionAssignments(within(t), kadm.AlterPartitionAssignmentsReq{topic: {0: replicas}})
		must(t, err)
		must(t, altered.Error())
		eventually(t, fmt.Sprint(topic, " is on ", replicas), func() error {
			if now := c.first(t, topic); !slices.Equal(now.Replicas, replicas) || len(now.ISR) != len(replicas) {
				return fmt.Errorf("it is %+v", now)
			}
			return nil
		})
	}
}

// Three applications move to Skiff one after another, as the guide describes it, and then back.
func TestApplicationsMoveInAndBack(t *testing.T) {
	forEachKafka(t, func(t *testing.T, jars string) {
		p := startThreeAndThree(t, jars)
		apps := []*application{{name: "java"}, {name: "librdkafka"}, {name: "franz-go"}}
		progress := func() {
			for _, a := range apps {
				a.awaitProgress(t)
			}
		}
		for _, a := range apps {
			p.old.create(t, a.name, 3)
			a.start(t, p.old)
		}
		progress()
		p.here.mirror(t, "old", p.old, "--topics", ".*")
		p.here.awaitPartitions(t, "old", "copying", 9)
		p.killOnBothSides(t, "java", progress)
		for i, a := range apps {
			p.here.reassign(t, a.name)
			a.awaitProgress(t)
			a.stop(t)
			p.here.skiff(t, "mirror", "promote", "old", a.name)
			p.here.skiff(t, "mirror", "sync", "old", "--group", a.name)
			a.check(t, p.here.side)
			a.start(t, p.here.side)
			if i == 1 { // one application is still on the source
				progress()
				p.killOnBothSides(t, "franz-go", progress)
			}
		}
		progress()
		for _, a := range apps {
			a.stop(t)
			a.check(t, p.here.side)
			p.goBack(t, a.name)
			a.start(t, p.old)
		}
		progress()
		for _, a := range apps {
			a.stop(t)
			a.check(t, p.old)
		}
	})
}

// goBack produces Skiff's own records to the source, and sets the group's offsets there.
func (p pair) goBack(t *testing.T, name string) {
	t.Helper()
	ends, err := offsetsOf(p.old.admin.ListEndOffsets(within(t), name))
	must(t, err)
	for partition, end := range ends {
		records := p.here.skiff(t, "topic", "consume", name, "--partition", fmt.Sprint(partition.id),
			"--from", fmt.Sprint(end), "-o", "json")
		_, err := p.here.SkiffWithInput(records, "topic", "produce", name, "--format", "json", "--keep-partition",
			"--bootstrap-server", p.old.bootstrap())
		must(t, err)
	}
	committed, err := p.here.admin.FetchOffsets(within(t), name)
	must(t, err)
	committed.Each(func(o kadm.OffsetResponse) {
		p.here.skiff(t, "group", "reset", name, fmt.Sprint(o.Topic, "-", o.Partition), "--to-offset", fmt.Sprint(o.At),
			"--bootstrap-server", p.old.bootstrap())
	})
}

// Kafka Streams counts words with exactly_once_v2. It is killed on the source during its work, and continues on Skiff
// from the mirrored changelog. The producer of its input moves later. Each count of a word must appear exactly once.
func TestKafkaStreamsMovesExactlyOnce(t *testing.T) {
	forEachKafka(t, func(t *testing.T, jars string) {
		p := startThreeAndThree(t, jars)
		p.old.create(t, "lines", 3)
		p.old.create(t, "counts", 3)
		state, lines := t.TempDir(), 0
		streams := func(s side) *harness.Process {
			return run(t, java(t, "../programs/testdata/streams/WordCount.java", s.bootstrap(), state))
		}
		write := func(s side) {
			records := numbered("lines", "", 3000)
			for i, r := range records {
				r.Partition, r.Value = int32(i%3), []byte("a b c d")
			}
			s.produce(t, records)
			lines += len(records)
		}
		app := streams(p.old)
		write(p.old)
		p.old.awaitCounts(t, lines)
		p.here.mirror(t, "old", p.old, "--topics", ".*")
		p.here.awaitPartitions(t, "old", "copying", 12)
		write(p.old)
		p.killOnBothSides(t, "counts", func() { write(p.old) })
		p.here.reassign(t, "counts")
		p.old.awaitCounts(t, lines)

		write(p.old)
		p.old.awaitOpenTransaction(t, "count-words-repartition", func() { write(p.old) })
		app.Kill()
		p.here.skiff(t, "mirror", "promote", "old", "counts", "count-.*")
		p.here.skiff(t, "mirror", "sync", "old", "--group", "count")
		streams(p.here.side)
		write(p.old)
		p.here.awaitCounts(t, lines)
		p.here.skiff(t, "mirror", "promote", "old", "lines")
		write(p.here.side)
		p.here.awaitCounts(t, lines)
	})
}

// awaitOpenTransaction returns when a topic has an open transaction. It calls work if none appears for a while.
func (s side) awaitOpenTransaction(t *testing.T, topic string, work func()) {
	t.Helper()
	tries := 0
	harness.Eventually(t, patience, topic+" has an open transaction", func() error {
		ends, err := offsetsOf(s.admin.ListEndOffsets(within(t), topic))
		stable, _ := offsetsOf(s.admin.ListCommittedOffsets(within(t), topic))
		for p, offset := range stable {
			if offset < ends[p] {
				return nil
			}
		}
		if tries++; tries%100 == 0 {
			work()
		}
		return fmt.Errorf("it ends at %v: %w", ends, err)
	})
}

// awaitCounts waits for the counts of each word from 1 to n, and fails if one is missing, repeated or out of order.
func (s side) awaitCounts(t *testing.T, n int) {
	t.Helper()
	eventually(t, fmt.Sprint("each word is counted up to ", n), func() error {
		records, counts := s.read(t, "counts"), map[string]int{}
		for _, r := range records {
			word, _, _ := strings.Cut(r.value, "=")
			if counts[word]++; counts[word] > n || r.value != fmt.Sprint(word, "=", counts[word]) {
				t.Fatalf("record %d of this word is %v, after %d lines", counts[word], r, n)
			}
		}
		if len(records) < 4*n {
			return fmt.Errorf("the counts are %v", counts)
		}
		return nil
	})
}
