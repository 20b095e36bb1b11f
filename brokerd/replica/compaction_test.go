package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// compacted creates a topic that is compacted, with segments of a few record batches.
func (s *testManager) compacted(topic byte) *Partition {
	s.t.Helper()
	id := s.create(topic)
	for key, value := range map[string]string{"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0"} {
		s.write(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
			ResourceType: fsm.TopicResource("").Type, ResourceName: string([]byte{'a' +
				topic}), Key: key, Value: proto.String(value),
		}}})
	}
	p, err := s.partitions.get(id)
	if err != nil {
		s.t.Fatal(err)
	}
	p.log.SetSegmentBytes(300)
	return p
}

// versions appends n values of one key.
func (s *testManager) versions(id fsm.PartitionID, n int) {
	s.t.Helper()
	for i := range n {
		b, err := recordbatch.Build([]recordbatch.Record{
			{Key: []byte("key"), Value: fmt.Append(nil, i), TimestampMs: epochZero.UnixMilli()},
		}, recordbatch.BuildOptions{})
		if err != nil {
			s.t.Fatal(err)
		}
		s.appendBatch(id, b)
	}
}

// The test also checks that a compacted topic rejects records without a key.
func TestOnlyCompactedTopicsAreCompacted(t *testing.T) {
	s := newTestManager(t)
	p, plain := s.compacted(1), s.create(2)
	other, err := s.partitions.get(plain)
	if err != nil {
		t.Fatal(err)
	}
	other.log.SetSegmentBytes(300)
	s.versions(p.id, 40)
	s.versions(plain, 40)
	size := other.log.SizeBytes()
	s.untrusted.Store(true)
	if s.cleaner.cleanDirty(context.Background()); p.log.CleanedOffset() != 0 {
		t.Fatal("compacted by metadata that failed its checks (I22)")
	}
	s.untrusted.Store(false)
	s.cleaner.cleanDirty(context.Background())
	if st := s.Stats(); p.log.CleanedOffset() == 0 || p.log.SizeBytes() > 500 ||
		other.log.SizeBytes() != size || st.Cleanings != 1 || st.BytesCleaned < 1000 {
		t.Errorf("%d and %d bytes are left, %+v", p.log.SizeBytes(), other.log.SizeBytes(), st)
	}
	if _, err := s.Append(p.id, records(t, 0, -1, 1),
		AppendOptions{LeaderEpoch: -1}); !errors.Is(err, recordbatch.ErrInvalidRecord) {
		t.Errorf("a record without a key: %v", err)
	}
}

// A corrupt log is reported once and left unchanged. Other logs are still compacted.
func TestADamagedLogIsNotCompacted(t *testing.T) {
	s := newTestManager(t)
	bad, good := s.compacted(1), s.compacted(2)
	s.versions(bad.id, 40)
	s.versions(good.id, 30)
	file, err := os.OpenFile(filepath.Join(bad.log.Dir(), "00000000000000000000.log"), os.O_RDWR, 0)
	if err == nil {
		_, err = file.WriteAt([]byte{0x55}, 70)
	}
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	size := bad.log.SizeBytes()
	s.cleaner.cleanDirty(context.Background())
	s.cleaner.cleanDirty(context.Background())
	if st := s.Stats(); st.Uncleanable != 1 || st.Failed != 0 || st.Cleanings != 1 ||
		bad.log.SizeBytes() != size || good.log.CleanedOffset() == 0 {
		t.Errorf("%+v, %d bytes of %d", st, bad.log.SizeBytes(), size)
	}
	s.versions(bad.id, 1)
}

// A partial truncation would lose the keys whose latest record is truncated.
func TestTruncatingCompactedRecordsRestartsTheLog(t *testing.T) {
	s := newTestManager(t)
	p := s.compacted(1)
	s.versions(p.id, 40)
	s.cleaner.cleanDirty(context.Background())
	end := p.log.EndOffset()
	p.resetEpochs() // a leader never truncates
	cut, err := p.truncate(EpochEnd{Epoch: 0, EndOffset: 10}, end)
	if err != nil || cut.from != end || p.log.EndOffset() != 0 || p.log.StartOffset() != 0 || !cut.belowHigh() {
		t.Fatalf("%+v, %v: log has %d to %d", cut, err, p.log.StartOffset(), p.log.EndOffset())
	}
}

// The broker stops after the compaction has replaced its first segment. That segment then has no value of the key.
func TestTruncatingAfterAnInterruptedCompactionRestartsTheLog(t *testing.T) {
	s := newTestManager(t)
	p := s.compacted(1)
	s.versions(p.id, 40)
	_, policy, _ := p.cleanPolicy(s.img)
	size := p.log.SizeBytes()
	policy.MaxKeys, policy.Pace = 10, func(int64) error {
		if p.log.SizeBytes() < size {
			return context.Canceled
		}
		return nil
	}
	p.log.SetSegmentBytes(1) // so that it replaces one segment at a time
	if _, err := p.log.Clean(policy); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	s.restart()
	p = s.open(p.id)
	first, err := p.log.Read(0, 1, 40, true)
	if err != nil {
		t.Fatal(err)
	}
	p.resetEpochs() // a leader never truncates
	if cut, err := p.truncate(EpochEnd{Epoch: 0, EndOffset: first.NextOffset}, 40); err != nil || p.log.EndOffset() != 0 {
		t.Fatalf("%+v, %v: the log ends at %d, and has lost the key", cut, err, p.log.EndOffset())
	}
}

func TestTheCleanersRateIsDynamic(t *testing.T) {
	s := newTestManager(t)
	for value, want := range map[string]int64{"1e6": 1_000_000, "1.7976931348623157E308": math.MaxInt64} {
		s.write(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
			ResourceType: fsm.BrokerResource("").Type, Key: "log.cleaner.io.max.bytes.per.second", Value: proto.String(value),
		}}})
		if got := s.cleaner.currentRate(); got != want {
			t.Errorf("%s: the rate is %d", value, got)
		}
	}
}

func TestTheCleanerKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		wait, start := limitRate(ctx, rate.NewLimiter(1<<20, cleanBurstBytes)), time.Now()
		for _, bytes := range []int64{cleanBurstBytes, 1, 10<<20 - 1} {
			if err := wait(bytes); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start).Round(time.Millisecond); took != 10*time.Second {
			t.Errorf("10 MiB at 1 MiB/s took %s", took)
		}
		time.AfterFunc(time.Second, cancel)
		if err := wait(1 << 30); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want %v", err, context.Canceled)
		}
	})
}

// A shorter log.cleaner.backoff.ms must apply before the previous, longer one has passed.
func TestTheCleanerBackoffChangesAtRunTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(epochZero)) // the time of the records
		s := newTestManager(t)
		p := s.compacted(1)
		compactedWith := func(backoffMs string) bool {
			s.set(fsm.BrokerResource("1"), "log.cleaner.backoff.ms", backoffMs)
			time.Sleep(DefaultCleanInterval + time.Second)
			p.log.SetSegmentBytes(300) // the config change has reset it
			s.versions(p.id, 10)
			time.Sleep(DefaultCleanInterval + time.Second)
			return p.log.CleanedOffset() > 0
		}
		if compactedWith("86400000") {
			t.Error("compacted with a backoff of one day")
		}
		if !compactedWith("1000") {
			t.Error("not compacted with a backoff of one second")
		}
	})
}

// A batch above the limit can come from a leader with more memory, or from before the limit was lowered.
func TestCompactionObeysTheDecompressionLimit(t *testing.T) {
	s := newTestManager(t)
	p := s.compacted(1)
	large := recordbatch.Record{Key: []byte("key"), Value: make([]byte, 8192), TimestampMs: epochZero.UnixMilli()}
	b, err := recordbatch.Build([]recordbatch.Record{large}, recordbatch.BuildOptions{Codec: recordbatch.CodecGzip})
	if err == nil {
		_, err = s.Append(p.id, b, AppendOptions{Acks: AcksAll, LeaderEpoch: -1})
	}
	if err != nil {
		t.Fatal(err)
	}
	p.plainBytesMax = 4096
	s.versions(p.id, 40)
	s.cleaner.cleanDirty(t.Context())
	if p.log.CleanedOffset() != 0 || !p.uncleanable || p.failed != nil {
		t.Errorf("cleaned offset %d, uncleanable %t, failure %v; want an unchanged log that stays online",
			p.log.CleanedOffset(), p.uncleanable, p.failed)
	}
}
