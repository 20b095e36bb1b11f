package mirror

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

const plainBytes = 1 << 20

// modelSource is one partition of a Kafka without topic ids. Every record and marker has its own timestamp, which
// identifies it.
type modelSource struct {
	t       *testing.T
	dice    *rand.Rand
	epoch   int32
	start   int64
	first   int64 // the offset of the first batch ever
	batches []*modelBatch
	clock   int64
}

// modelBatch is a batch as it was written. stored is what compaction has left of it.
type modelBatch struct {
	recordbatch.Header
	records []recordbatch.Record
	commit  bool
	stored  []byte
	// wasCommitted and wasAborted are the outcomes of its transaction whose markers an election has lost.
	wasCommitted, wasAborted bool
}

func (s *modelSource) end() int64 {
	if len(s.batches) == 0 {
		return s.first
	}
	return s.batches[len(s.batches)-1].NextOffset()
}

func (s *modelSource) add(b *modelBatch) {
	recordbatch.SetPosition(b.stored, s.end(), s.epoch+7)
	b.Header = must(recordbatch.Parse(b.stored))(s.t)
	check(s.t, recordbatch.Iterate(b.stored, plainBytes, func(r recordbatch.Record) bool {
		b.records = append(b.records,
			recordbatch.Record{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: bytes.Clone(r.Key)})
		return true
	}))
	s.batches = append(s.batches, b)
}

// produce appends a batch. The producers 0 and 1 are transactional, and 2 is idempotent.
func (s *modelSource) produce(producer int64) {
	records := make([]recordbatch.Record, 1+s.dice.IntN(4))
	for i := range records {
		s.clock++
		records[i] = recordbatch.Record{
			TimestampMs: s.clock, Key: []byte{byte(s.dice.IntN(6))}, Value: fmt.Append(nil, s.clock),
		}
	}
	o := recordbatch.BuildOptions{Producer: &recordbatch.Producer{ID: producer}}
	if s.dice.IntN(3) == 0 {
		o.Codec = recordbatch.CodecSnappy
	}
	if producer < 2 {
		o.Attributes = recordbatch.AttrTransactional
	}
	s.add(&modelBatch{stored: must(recordbatch.Build(records, o))(s.t)})
}

func (s *modelSource) endTransaction(producer int64, commit bool) {
	s.clock++
	s.add(&modelBatch{commit: commit, stored: recordbatch.Marker{ProducerID: producer, Commit: commit}.Batch(s.clock)})
}

// marker returns the marker that ends the transaction of batch i, or nil.
func (s *modelSource) marker(i int) *modelBatch {
	for _, b := range s.batches[i:] {
		if b.IsControl() && b.ProducerID == s.batches[i].ProducerID {
			return b
		}
	}
	return nil
}

func (s *modelSource) aborted(i int) bool {
	b, m := s.batches[i], s.marker(i)
	return b.IsTransactional() && !b.IsControl() && m != nil && !m.commit
}

func (s *modelSource) stable() int64 {
	for i, b := range s.batches {
		if b.IsTransactional() && s.marker(i) == nil {
			return max(b.BaseOffset, s.start)
		}
	}
	return s.end()
}

// decided returns the committed records below the last stable offset, as if nothing was ever deleted.
func (s *modelSource) decided(markers bool) (all []recordbatch.Record) {
	for i, b := range s.batches {
		if b.IsControl() && markers || !b.IsControl() && !s.aborted(i) && (!b.IsTransactional() || s.marker(i) != nil) {
			all = append(all, b.records...)
		}
	}
	return all
}

// compact removes aborted and superseded records, and markers without records. It leaves the last batch.
func (s *modelSource) compact() {
	stable, latest := s.stable(), map[string]int64{}
	for _, r := range s.decided(false) {
		if r.Offset < stable {
			latest[string(r.Key)] = r.Offset
		}
	}
	remains := map[int64]bool{}
	for i, b := range s.batches {
		switch {
		case b.NextOffset() >= stable:
			return
		case b.IsControl():
			if !remains[b.ProducerID] {
				b.stored = nil
			}
			remains[b.ProducerID] = false
		case b.stored != nil:
			b.stored = must(recordbatch.Filter(b.stored, plainBytes, 0, func(r recordbatch.Record) bool {
				return !s.aborted(i) && latest[string(r.Key)] == r.Offset
			}))(s.t)
			remains[b.ProducerID] = remains[b.ProducerID] || b.stored != nil
		}
	}
}

// fetch responds as Kafka does to read_committed. The last batch may be incomplete.
func (s *modelSource) fetch(epoch int32, offset int64) (committed.Fetched, error) {
	if epoch != s.epoch {
		return committed.Fetched{}, kerr.FencedLeaderEpoch
	}
	if offset < s.start || offset > s.end() {
		return committed.Fetched{}, kerr.OffsetOutOfRange
	}
	f, room := committed.Fetched{Start: s.start, Stable: s.stable(), High: s.end()}, 1+s.dice.IntN(5)
	for i, b := range s.batches {
		if b.NextOffset() <= offset || offset >= f.Stable || b.NextOffset() > f.Stable || b.stored == nil {
			continue
		}
		if room--; room < 0 {
			f.Batches = append(f.Batches, b.stored[:s.dice.IntN(len(b.stored))]...)
			break
		}
		if f.Batches = append(f.Batches, b.stored...); s.aborted(i) {
			f.Aborted = append(f.Aborted,
				kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: b.ProducerID, FirstOffset: b.BaseOffset})
		}
	}
	slices.Reverse(f.Aborted) // Kafka lists them by their end
	return f, nil
}

// electUncleanly loses the last batches, but none that compaction or a deletion has touched.
func (s *modelSource) electUncleanly() {
	s.epoch++
	for range 1 + s.dice.IntN(4) {
		n := len(s.batches)
		if n > 1 && s.batches[n-2].BaseOffset >= s.start && !slices.ContainsFunc(s.batches[n-2:], func(b *modelBatch) bool {
			return int64(len(b.stored)) != b.Size()
		}) {
			for i, b := range s.batches {
				if m := s.marker(i); b.IsTransactional() && m == s.batches[n-1] {
					b.wasCommitted, b.wasAborted = b.wasCommitted || m.commit, b.wasAborted || !m.commit
				}
			}
			s.batches = s.batches[:n-1]
		}
	}
}

// overturned returns the records whose transaction had ended with the given outcome, before an election lost the
// marker, and has now ended with the other one. A mirror that has seen the first outcome keeps it.
func (s *modelSource) overturned(commit bool) (all []recordbatch.Record) {
	for i, b := range s.batches {
		if m := s.marker(i); m != nil && m.commit != commit && (commit && b.wasCommitted || !commit && b.wasAborted) {
			all = append(all, b.records...)
		}
	}
	return all
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return value
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
