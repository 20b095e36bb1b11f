package committed

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/partlog/partlogtest"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
)

// batch builds a batch with a record for each letter. A dash is a record that compaction has removed.
func batch(t testing.TB, offset int64, letters string, codec recordbatch.Codec) []byte {
	var records []recordbatch.Record
	for _, letter := range letters {
		records = append(records, recordbatch.Record{Value: []byte{byte(letter)}})
	}
	b, err := recordbatch.Build(records,
		recordbatch.BuildOptions{BaseOffset: offset, Codec: codec, Producer: &recordbatch.Producer{ID: 4}})
	if err == nil {
		b, err = recordbatch.Filter(b, 1<<20, 0, func(r recordbatch.Record) bool { return r.Value[0] != '-' })
	}
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestPrepareKeepsTheRecordsByteForByte(t *testing.T) {
	for codec := recordbatch.CodecNone; codec <= recordbatch.CodecZstd; codec++ {
		original := batch(t, 10, "abc", codec)
		got, err := Prepare(Fetched{Batches: slices.Clone(original), Stable: 13}, 11)
		h, _ := recordbatch.Parse(got.Batches)
		if err := errors.Join(err, recordbatch.ValidateStored(got.Batches, h)); err != nil {
			t.Fatal(err)
		}
		if h.ProducerID != -1 || got.Next != 13 ||
			!bytes.Equal(got.Batches[recordbatch.HeaderBytes:], original[recordbatch.HeaderBytes:]) {
			t.Errorf("%s: got %+v up to offset %d", codec, h, got.Next)
		}
	}
}

func TestPrepareStopsAtABadBatch(t *testing.T) {
	sealed := func(edit func(b []byte)) func([]byte) []byte {
		return func(b []byte) []byte { edit(b); recordbatch.Seal(b); return b }
	}
	for want, spoil := range map[string]func([]byte) []byte{
		"checksum":             func(b []byte) []byte { b[len(b)-1] ^= 1; return b },
		"magic 1":              func(b []byte) []byte { b[16] = 1; return b[:34] },
		"bytes of it have":     func(b []byte) []byte { b[9]++; return b },
		"it has the offsets 1": func(b []byte) []byte { b[7] = 1; return b },
		"stable offset is 9":   func(b []byte) []byte { b[1] = 1; return b },
		"compression":          sealed(func(b []byte) { b[22] |= 7 }),
		"9 records":            sealed(func(b []byte) { b[60] = 9 }),
		"delta -":              sealed(func(b []byte) { b[23] = 0xff }),
		"codec gzip":           sealed(func(b []byte) { b[22] |= byte(recordbatch.AttrControl) | byte(recordbatch.CodecGzip) }),
		"control batch of": func([]byte) []byte {
			return sealed(func(b []byte) { b[22] |= byte(recordbatch.AttrControl) })(batch(t, 3, strings.Repeat("x", 99), 0))
		},
	} {
		good := batch(t, 0, "abc", 0)
		got, err := Prepare(Fetched{Batches: slices.Concat(good, spoil(batch(t, 3, "de", 0))), Stable: 9}, 0)
		if err == nil { // an incomplete batch is normal after a whole one
			_, err = Prepare(Fetched{Batches: spoil(batch(t, 3, "de", 0)), Stable: 9}, 3)
		}
		if len(got.Batches) != len(good) || got.Next != 3 ||
			!errors.Is(err, ErrBadBatch) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %d bytes up to offset %d and %v, want the first batch and %q", len(got.Batches), got.Next, err, want)
		}
	}
}

// side returns a log of batches that are separated by spaces. Each read returns one.
func side(t *testing.T, text string, codec recordbatch.Codec) Side {
	return Side{Read: func(_ context.Context, offset int64) (Fetched, error) {
		f, at := Fetched{Stable: int64(len(strings.ReplaceAll(text, " ", "")))}, int64(0)
		for letters := range strings.FieldsSeq(text) {
			if next := at + int64(len(letters)); next > offset && f.Batches == nil {
				f.Batches = batch(t, at, letters, codec)
			}
			at += int64(len(letters))
		}
		return f, nil
	}}
}

func TestCompareFindsTheFirstDifference(t *testing.T) {
	for _, c := range []struct {
		second    string
		compacted bool
		want      Result
	}{
		{"ab cd ef", false, Result{Equal: 6}},
		{"a bcde f", false, Result{Equal: 6}},
		{"ab cX ef", false, Result{3, Changed, 3}},
		{"ab -- eX", true, Result{3, Changed, 5}},
		{"ab c- ef", false, Result{3, OnlyInFirst, 3}},
		{"-b -- ef", true, Result{Equal: 3}},
	} {
		for _, codec := range []recordbatch.Codec{recordbatch.CodecNone, recordbatch.CodecLZ4} {
			first, second := side(t, "ab cd ef", 0), side(t, c.second, codec)
			o := Options{To: 6, Compacted: c.compacted, PlainBytesMax: 1 << 20}
			got, err := Compare(t.Context(), first, second, o)
			back, _ := Compare(t.Context(), second, first, o)
			if back.Difference == OnlyInSecond {
				back.Difference = OnlyInFirst
			}
			if err != nil || got != c.want || back != c.want {
				t.Errorf("%q: got %+v, reversed %+v, %v; want %+v", c.second, got, back, err, c.want)
			}
		}
	}
	if _, err := Compare(t.Context(), side(t, "ab c", 0),
		side(t, "ab", 0), Options{To: 3}); !errors.Is(err, ErrNotStable) {
		t.Errorf("a side that ends early gives %v", err)
	}
}

// Only retention deletes the segments below the log start offset, and it runs every few minutes.
func TestGapsCannotCreateSegmentsWithoutBound(t *testing.T) {
	log, err := partlog.Open("/log", partlog.Options{FS: partlogtest.New()})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []error{nil, partlog.ErrNonContiguous} {
		_, err := log.AppendMirrored(nil, log.EndOffset()+1<<41+1, 0)
		if err := errors.Join(err, log.SetStartOffset(log.EndOffset())); !errors.Is(err, want) {
			t.Fatalf("got %v at offset %d, want %v", err, log.EndOffset(), want)
		}
	}
}

// Whatever a source sends, the log must accept all that Prepare returns or refuse a jump, and open again unchanged.
func FuzzAppend(f *testing.F) {
	marker := recordbatch.Marker{ProducerID: 4}.Batch(1)
	recordbatch.SetPosition(marker, 9, 0)
	f.Add(slices.Concat(batch(f, 0, "a-c", 0), batch(f, 7, "de", recordbatch.CodecGzip), marker), true)
	f.Add(slices.Concat(batch(f, 3<<31, "a", 0), batch(f, 1<<50, "b", 0)), false)
	f.Fuzz(func(t *testing.T, batches []byte, seal bool) {
		batches = slices.Clone(batches)
		for b := range recordbatch.Split(batches) {
			if seal {
				recordbatch.Seal(b)
			}
		}
		prepared, _ := Prepare(Fetched{Batches: batches, Stable: math.MaxInt64}, 0)
		disk := partlogtest.New()
		log, err := partlog.Open("/log", partlog.Options{FS: disk})
		if err != nil {
			t.Fatal(err)
		}
		_, err = log.AppendMirrored(prepared.Batches, 0, 3)
		end := log.EndOffset()
		if err == nil && end != prepared.End || err != nil && !errors.Is(err, partlog.ErrNonContiguous) {
			t.Fatalf("the log ends at %d, want %d: %v", end, prepared.End, err)
		}
		reopened, err := partlog.Open("/log", partlog.Options{FS: disk.Kill()})
		if err == nil {
			err = reopened.Verify(0, reopened.EndOffset())
		}
		if err != nil || reopened.EndOffset() != log.EndOffset() || len(reopened.ActiveProducers()) > 0 {
			t.Fatalf("the log that ended at %d does not open as it was: %v", log.EndOffset(), err)
		}
	})
}
