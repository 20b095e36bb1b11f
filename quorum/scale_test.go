package quorum

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/feed"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// BenchmarkApplyBesideSnapshot applies 1,000 ISR changes per second to a million partitions, with and without a
// concurrent snapshot. One op is one snapshot. It reports apply latency, including queueing, and GC pauses.
func BenchmarkApplyBesideSnapshot(b *testing.B) {
	m := millionPartitions(b)
	store, err := raftstore.OpenSnapshots(b.TempDir(), hclog.NewNullLogger())
	if err != nil {
		b.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("")
	b.Run("beside=nothing", func(b *testing.B) {
		benchmarkApply(b, m, func(raft.FSMSnapshot) error { time.Sleep(time.Second); return nil })
	})
	b.Run("beside=snapshot", func(b *testing.B) {
		benchmarkApply(b, m, func(snapshot raft.FSMSnapshot) error {
			sink, err := store.Create(raft.SnapshotVersionMax, m.next, 2, raft.Configuration{}, 1, transport)
			if err != nil {
				return err
			}
			if err := snapshot.Persist(sink); err != nil {
				return err
			}
			return sink.Close()
		})
	})
}

func benchmarkApply(b *testing.B, m *machineUnderTest, beside func(raft.FSMSnapshot) error) {
	var took []time.Duration
	var before, after debug.GCStats
	debug.ReadGCStats(&before)
	b.ResetTimer()
	for range b.N {
		begin := time.Now()
		snapshot, err := m.Snapshot()
		if err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(begin))
		done := make(chan error, 1)
		go func() { done <- beside(snapshot) }()
		took = append(took, m.applyUntil(b, done)...)
	}
	b.StopTimer()
	debug.ReadGCStats(&after)
	cycles := int(after.NumGC - before.NumGC)
	b.ReportMetric(float64(cycles)/float64(b.N), "gc-cycles/op")
	if cycles > 0 { // the latest pauses are first, and at most 256 are kept
		b.ReportMetric(float64(slices.Max(after.Pause[:min(cycles, len(after.Pause))]).Microseconds())/1000,
			"gc-pause-max-ms")
	}
	slices.Sort(took)
	for _, p := range []float64{50, 99.9, 100} {
		at := min(int(float64(len(took))*p/100), len(took)-1)
		b.ReportMetric(float64(took[at].Microseconds())/1000, fmt.Sprintf("p%g-ms", p))
	}
}

// applyUntil applies one entry per millisecond until done fires. It returns each entry's latency from its scheduled
// time.
func (m *machineUnderTest) applyUntil(b *testing.B, done <-chan error) (took []time.Duration) {
	b.Helper()
	for due := time.Now(); ; due = due.Add(time.Millisecond) {
		select {
		case err := <-done:
			if err != nil {
				b.Fatal(err)
			}
			return took
		default:
		}
		data, err := fsm.EncodeEnvelope(m.decided(togglesISR(m.next)))
		if err != nil {
			b.Fatal(err)
		}
		time.Sleep(time.Until(due))
		m.next++
		log := &raft.Log{Index: m.next, Term: 2, Type: raft.LogCommand, Data: data}
		if r := m.ApplyBatch([]*raft.Log{log})[0].(fsm.Result); r.Outcome != fsm.Applied {
			b.Fatal(r.Outcome, r.Mismatch, r.Err)
		}
		took = append(took, time.Since(due))
	}
}

const (
	millionTopics     = 10_000
	partitionsOfTopic = 100
)

// millionPartitions returns a state machine with a million partitions and a real feed.
func millionPartitions(b *testing.B) *machineUnderTest {
	b.Helper()
	m, entries := newTestMachine(b), feed.New(feed.Options{})
	entries.Reset(m.image.Load())
	m.stateMachine.published = entries.Publish
	m.claim(b)
	for id := range int32(3) {
		epoch := m.image.Load().NextOffset()
		m.mustApply(b,
			m.registers(id+
				1), &metadatav1.Record{Kind: &metadatav1.Record_BrokerRegistrationChange{BrokerRegistrationChange: &metadatav1.BrokerRegistrationChange{
				BrokerId: id + 1, BrokerEpoch: epoch, Fenced: proto.Bool(false),
			}}})
	}
	var records []*metadatav1.Record
	for t := range uint64(millionTopics) {
		id := topicOf(t)
		records = append(records, &metadatav1.Record{
			Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: fmt.Sprintf("topic-%d", t), TopicId: id}},
		})
		for p := range int32(partitionsOfTopic) {
			records = append(records, &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
				TopicId: id, PartitionId: p, Replicas: []int32{1, 2, 3}, Isr: []int32{1, 2, 3}, Leader: 1,
			}}})
		}
		if t%50 == 49 {
			m.mustApply(b, records...)
			records = nil
		}
	}
	return m
}

// topicOf returns a deterministic, evenly distributed topic id.
func topicOf(n uint64) []byte {
	h := sha256.Sum256(binary.BigEndian.AppendUint64(nil, n))
	return h[:16]
}

func (m *machineUnderTest) mustApply(b *testing.B, records ...*metadatav1.Record) {
	b.Helper()
	if r := m.feed(b, m.decided(records...)); r.Outcome != fsm.Applied {
		b.Fatal(r.Outcome, r.Mismatch, r.Err)
	}
}

// togglesISR returns a record that shrinks or expands an ISR. Consecutive n cycle through the topics.
func togglesISR(n uint64) *metadatav1.Record {
	isr := []int32{1, 2}
	if n/millionTopics%2 == 1 {
		isr = append(isr, 3)
	}
	return &metadatav1.Record{Kind: &metadatav1.Record_PartitionChange{PartitionChange: &metadatav1.PartitionChange{
		TopicId: topicOf(n % millionTopics), PartitionId: 7, Isr: &metadatav1.BrokerIDs{Ids: isr},
	}}}
}
