package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// capBytes is a decompression limit that all normal batches in these tests stay below.
const capBytes = 4 << 20

func someRecords(n, valueBytes int) []Record {
	records := make([]Record, n)
	for i := range records {
		records[i] = Record{
			Offset: 100 + int64(i), TimestampMs: 1_700_000_000_000 + int64(i*7%5),
			Key:     fmt.Appendf(nil, "key-%d", i),
			Value:   bytes.Repeat([]byte{byte('a' + i%26)}, valueBytes),
			Headers: []RecordHeader{{Key: []byte("trace"), Value: []byte{byte(i)}}, {Key: []byte{}, Value: nil}},
		}
	}
	records[0].Key, records[n-1].Value = nil, nil
	return records
}

func mustBuild(t testing.TB, records []Record, o BuildOptions) []byte {
	t.Helper()
	b, err := Build(records, o)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func cloned(r Record) Record {
	c := Record{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for _, h := range r.Headers {
		c.Headers = append(c.Headers, RecordHeader{bytes.Clone(h.Key), bytes.Clone(h.Value)})
	}
	return c
}

// newestOf returns the max timestamp of the batch that CheckRecords has returned, and checks its checksum.
func newestOf(stored []byte, err error) (int64, error) {
	h, invalid := Validate(stored, Limits{})
	return h.MaxTimestamp, errors.Join(err, invalid)
}

func collect(t testing.TB, b []byte) []Record {
	t.Helper()
	var records []Record
	err := Iterate(b, capBytes, func(r Record) bool {
		records = append(records, cloned(r))
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func everyCodec(t *testing.T, run func(t *testing.T, o BuildOptions)) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		t.Run(codec.String(), func(t *testing.T) { run(t, BuildOptions{Codec: codec, BaseOffset: 100}) })
	}
	t.Run("snappy in xerial's frame", func(t *testing.T) {
		run(t, BuildOptions{Codec: CodecSnappy, Xerial: true, BaseOffset: 100})
	})
}

func TestRecordsSurviveEachCodec(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		for _, valueBytes := range []int{0, 10, 100_000} {
			want := someRecords(20, valueBytes)
			b := mustBuild(t, want, o)
			h, err := Validate(b, Limits{})
			if err != nil {
				t.Fatal(err)
			}
			newest, err := newestOf(CheckRecords(b, h, anyTime(false)))
			if err != nil || newest != h.MaxTimestamp {
				t.Fatalf("newest %d, header %+v: %v", newest, h, err)
			}
			if _, err := CheckRecords(b, h, anyTime(true)); len(Refused(err)) != 1 || Refused(err)[0].Index != 0 {
				t.Fatalf("the first record has no key: %v", err)
			}
			if got := collect(t, b); !reflect.DeepEqual(got, want) {
				t.Fatalf("got %d records, want %d the same", len(got), len(want))
			}
		}
	})
}

// TestAgreesWithKmsg checks the layout against another implementation.
func TestAgreesWithKmsg(t *testing.T) {
	want := someRecords(3, 5)
	b := mustBuild(t, want,
		BuildOptions{BaseOffset: 100, LeaderEpoch: 7, Producer: &Producer{ID: 9, Epoch: 2, BaseSequence: 11}})
	var batch kmsg.RecordBatch
	if err := batch.ReadFrom(b); err != nil {
		t.Fatal(err)
	}
	h, err := Parse(b)
	if err != nil {
		t.Fatal(err)
	}
	got := Header{
		BaseOffset: batch.FirstOffset, Length: batch.Length, LeaderEpoch: batch.PartitionLeaderEpoch, Magic: batch.Magic,
		CRC: uint32(batch.CRC), Attributes: batch.Attributes, LastOffsetDelta: batch.LastOffsetDelta,
		BaseTimestamp: batch.FirstTimestamp, MaxTimestamp: batch.MaxTimestamp, ProducerID: batch.ProducerID,
		ProducerEpoch: batch.ProducerEpoch, BaseSequence: batch.FirstSequence, RecordCount: batch.NumRecords,
	}
	if got != h {
		t.Fatalf("kmsg reads %+v, we %+v", got, h)
	}
	var record kmsg.Record
	if err := record.ReadFrom(batch.Records); err != nil {
		t.Fatal(err)
	}
	if string(record.Value) != string(want[0].Value) || len(record.Headers) != 2 || record.Headers[0].Key != "trace" {
		t.Fatalf("kmsg reads record %+v", record)
	}
}

func TestValidateRefuses(t *testing.T) {
	be := binary.BigEndian
	for _, test := range []struct {
		name  string
		spoil func(b []byte) []byte
		want  error
	}{
		{"nothing", func(b []byte) []byte { return nil }, ErrCorrupt},
		{"a torn header", func(b []byte) []byte { return b[:HeaderBytes-1] }, ErrCorrupt},
		{"a torn batch", func(b []byte) []byte { return b[:len(b)-1] }, ErrCorrupt},
		{"a byte too many", func(b []byte) []byte { return append(b, 0) }, ErrCorrupt},
		{"two batches", func(b []byte) []byte { return append(b, b...) }, ErrCorrupt},
		{"magic 0", func(b []byte) []byte { b[16] = 0; return b }, ErrUnsupportedMagic},
		{"magic 1", func(b []byte) []byte { b[16] = 1; return b }, ErrUnsupportedMagic},
		{"magic 3", func(b []byte) []byte { b[16] = 3; return b }, ErrCorrupt},
		{"a negative length", func(b []byte) []byte { be.PutUint32(b[8:], 1<<31); return b }, ErrCorrupt},
		{"a length of 2 GiB", func(b []byte) []byte { be.PutUint32(b[8:], 1<<31-1); return b }, ErrCorrupt},
		{"a wrong checksum", func(b []byte) []byte { b[len(b)-1]++; return b }, ErrCorrupt},
		{"codec 5", func(b []byte) []byte { b[22] |= 5; return sealed(b) }, ErrUnsupportedCodec},
		{"a control batch", func(b []byte) []byte { b[22] |= byte(AttrControl); return sealed(b) }, ErrInvalidRecord},
		{"no records", func(b []byte) []byte { be.PutUint32(b[57:], 0); return sealed(b) }, ErrInvalidRecord},
		{"a negative count", func(b []byte) []byte { be.PutUint32(b[57:], 1<<31); return sealed(b) }, ErrInvalidRecord},
		{"a delta that is not count-1", func(b []byte) []byte { be.PutUint32(b[23:], 7); return sealed(b) }, ErrInvalidRecord},
		{"the largest base offset", func(b []byte) []byte { be.PutUint64(b, 1<<63-1); return b }, ErrInvalidRecord},
		{"transactional without a producer", func(b []byte) []byte {
			b[22] |= byte(AttrTransactional)
			return sealed(b)
		}, ErrInvalidRecord},
		{"a producer without sequence", func(b []byte) []byte { be.PutUint64(b[43:], 5); return sealed(b) }, ErrInvalidRecord},
		{"producer id -2", func(b []byte) []byte { be.PutUint64(b[43:], 1<<64-2); return sealed(b) }, ErrInvalidRecord},
		{"a batch too large", func(b []byte) []byte { return mustBuild(t, someRecords(9, 500), BuildOptions{}) }, ErrTooLarge},
	} {
		t.Run(test.name, func(t *testing.T) {
			b := mustBuild(t, []Record{{TimestampMs: 50_000}, {TimestampMs: 50_000}}, BuildOptions{})
			limits := Limits{MaxBytes: 1000}
			if _, err := Validate(b, limits); err != nil {
				t.Fatal(err)
			}
			if _, err := Validate(test.spoil(b), limits); !errors.Is(err, test.want) {
				t.Fatalf("got %v, want %v", err, test.want)
			}
		})
	}
}

func sealed(b []byte) []byte { Seal(b); return b }

func TestValidateRecordsRefuses(t *testing.T) {
	plain := func(records ...rawRecord) []byte {
		var out []byte
		for _, r := range records {
			out = appendRecord(out, r)
		}
		return out
	}
	for _, test := range []struct {
		name string
		body []byte
	}{
		{"one record fewer than counted", plain(rawRecord{})},
		{"one record more than counted", plain(rawRecord{}, rawRecord{offsetDelta: 1}, rawRecord{offsetDelta: 2})},
		{"a doubled offset", plain(rawRecord{}, rawRecord{})},
		{"a gap", plain(rawRecord{}, rawRecord{offsetDelta: 2})},
		{"a record of negative length", []byte{1}},
		{"a record longer than the batch", []byte{0x80, 0x80, 0x80, 0x80, 0x10}},
		{"a key longer than its record", []byte{12, 0, 0, 0, 0x7e, 1, 0}},
		{"a key of length -2", []byte{12, 0, 0, 0, 3, 1, 0}},
		{"more headers than bytes", []byte{14, 0, 0, 0, 1, 1, 0x7e, 0}},
		{"a length of 6 bytes", append(plain(rawRecord{}), 0x8c, 0x80, 0x80, 0x80, 0x80, 0, 0, 0, 2, 1, 1, 0)},
		{"a header without a key", append(plain(rawRecord{}), 16, 0, 0, 2, 1, 1, 2, 1, 1)},
		{"a varint of 11 bytes", bytes.Repeat([]byte{0xff}, 11)},
		{"bytes after the headers", []byte{16, 0, 0, 0, 1, 1, 0, 9, 9}},
	} {
		t.Run(test.name, func(t *testing.T) {
			everyCodec(t, func(t *testing.T, o BuildOptions) {
				body := mustCompress(t, Compression{Codec: o.Codec, Xerial: o.Xerial}, test.body)
				if _, err := accept(batchWith(o.Codec, 2, body), nil); !errors.Is(err, ErrInvalidRecord) {
					t.Fatalf("got %v, want %v", err, ErrInvalidRecord)
				}
			})
		})
	}
}

func TestSplitStopsAtATornBatch(t *testing.T) {
	one := mustBuild(t, someRecords(2, 10), BuildOptions{})
	two := mustBuild(t, someRecords(3, 10), BuildOptions{BaseOffset: 2})
	all := append(append([]byte{}, one...), two...)
	for cut := range len(all) + 1 {
		whole := 0
		for batch, err := range Split(all[:cut]) {
			if err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(batch, [][]byte{one, two}[whole]) {
				t.Fatalf("cut at %d: batch %d differs", cut, whole)
			}
			whole++
		}
		want := 0
		if cut >= len(one) {
			want++
		}
		if cut == len(all) {
			want++
		}
		if whole != want {
			t.Fatalf("cut at %d: %d batches, want %d", cut, whole, want)
		}
	}
}

func TestTimestampsVisitsOffsetsAndTimes(t *testing.T) {
	b := mustBuild(t, someRecords(4, 10), BuildOptions{BaseOffset: 100, Codec: CodecLZ4})
	var offsets []int64
	err := Timestamps(capBytes)(b, func(offset, timestampMs int64) bool {
		if want := someRecords(4, 10)[len(offsets)]; offset != want.Offset || timestampMs != want.TimestampMs {
			t.Fatalf("offset %d at %d", offset, timestampMs)
		}
		offsets = append(offsets, offset)
		return len(offsets) < 3
	})
	if err != nil || len(offsets) != 3 {
		t.Fatal(offsets, err)
	}
}

func TestSetMaxTimestampSealsAgain(t *testing.T) {
	b := mustBuild(t, someRecords(2, 10), BuildOptions{})
	SetMaxTimestamp(b, 42)
	h, err := Validate(b, Limits{})
	if err != nil || h.MaxTimestamp != 42 {
		t.Fatalf("%v %v", h.MaxTimestamp, err)
	}
}

func TestAppendTimeIsEveryRecordsTime(t *testing.T) {
	b := mustBuild(t, someRecords(3, 1), BuildOptions{Attributes: AttrLogAppendTime})
	h, err := Parse(b)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range collect(t, b) {
		if r.TimestampMs != h.MaxTimestamp {
			t.Fatalf("record at %d, batch at %d", r.TimestampMs, h.MaxTimestamp)
		}
	}
}

func TestCodecNamesAreKafkas(t *testing.T) {
	for codec, want := range []string{"none", "gzip", "snappy", "lz4", "zstd", "codec(5)"} {
		if got := Codec(codec).String(); got != want {
			t.Errorf("codec %d is %q, want %q", codec, got, want)
		}
	}
}

// FuzzParseBatch checks that Validate accepts only one complete batch with a valid checksum. The header must survive a
// round trip.
func FuzzParseBatch(f *testing.F) {
	f.Add([]byte{})
	f.Add(mustBuild(f, someRecords(3, 20), BuildOptions{Codec: CodecZstd}))
	f.Add(mustBuild(f, someRecords(1, 0), BuildOptions{Producer: &Producer{ID: 1}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := Validate(b, Limits{MaxBytes: 1 << 20})
		if err != nil {
			return
		}
		if !bytes.Equal(h.append(nil), b[:HeaderBytes]) {
			t.Fatalf("header %+v does not encode to what it was read from", h)
		}
		if crc32.Checksum(b[21:], castagnoli) != h.CRC || h.Size() != int64(len(b)) || h.RecordCount < 1 {
			t.Fatalf("accepted %+v", h)
		}
	})
}

// FuzzIterate decodes arbitrary bodies with each codec. The output must respect the limit, have increasing offsets and
// survive a round trip.
func FuzzIterate(f *testing.F) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		f.Add(uint8(codec), int32(3), mustBuild(f, someRecords(3, 20), BuildOptions{Codec: codec})[HeaderBytes:])
	}
	f.Add(uint8(CodecSnappy), int32(3),
		mustBuild(f, someRecords(3, 20), BuildOptions{Codec: CodecSnappy, Xerial: true})[HeaderBytes:])
	f.Fuzz(func(t *testing.T, codec uint8, count int32, body []byte) {
		const small = 1 << 16
		h := Header{Length: int32(HeaderBytes - prefixBytes + len(body)), Magic: magicV2,
			Attributes: int16(codec) & AttrCodecMask, LastOffsetDelta: count - 1, RecordCount: count}
		b := append(h.append(nil), body...)
		Seal(b)
		var records []Record
		last, plain := int64(-1), 0
		err := Iterate(b, small, func(r Record) bool {
			if r.Offset <= last || r.Offset >= int64(count) {
				t.Fatalf("offset %d after %d of %d", r.Offset, last, count)
			}
			last = r.Offset
			plain += len(r.Key) + len(r.Value)
			records = append(records, cloned(r))
			return true
		})
		if plain > small {
			t.Fatalf("%d bytes came out of a cap of %d", plain, small)
		}
		if err != nil || len(records) == 0 || last != int64(len(records))-1 {
			return
		}
		again := collect(t, mustBuild(t, records, BuildOptions{}))
		for i, r := range again {
			if r.Offset != records[i].Offset || !bytes.Equal(r.Key, records[i].Key) ||
				!bytes.Equal(r.Value, records[i].Value) || len(r.Headers) != len(records[i].Headers) {
				t.Fatalf("record %d: %+v became %+v", i, records[i], r)
			}
		}
	})
}

func BenchmarkValidate16KiB(b *testing.B) {
	batch := mustBuild(b, someRecords(16, 1000), BuildOptions{})
	b.SetBytes(int64(len(batch)))
	for b.Loop() {
		if _, err := Validate(batch, Limits{}); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkIterate(b *testing.B) {
	for codec := CodecNone; codec <= CodecZstd; codec++ {
		batch := mustBuild(b, someRecords(160, 100), BuildOptions{Codec: codec})
		b.Run(codec.String(), func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(160 * 110)
			for b.Loop() {
				if err := Iterate(batch, capBytes, func(Record) bool { return true }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestFilterKeepsTheSelectedRecords(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		all := someRecords(20, 300)
		all[3].Value = nil
		o.LeaderEpoch, o.Producer = 7, &Producer{ID: 9, Epoch: 2, BaseSequence: 11}
		b := mustBuild(t, all, o)
		before, err := Parse(b)
		if err != nil {
			t.Fatal(err)
		}
		if same, err := Filter(b, capBytes, 5, func(r Record) bool { return r.Value != nil }); err != nil || len(collect(t, same)) != 18 {
			t.Fatalf("without tombstones: %v", err)
		}
		got, err := Filter(b, capBytes, 1_800_000_000_000, func(r Record) bool { return r.Offset%3 == 1 })
		if err != nil {
			t.Fatal(err)
		}
		var want []Record
		newest := int64(0)
		for _, r := range all {
			if r.Offset%3 == 1 {
				want, newest = append(want, r), max(newest, r.TimestampMs)
			}
		}
		if records := collect(t, got); !reflect.DeepEqual(records, want) {
			t.Fatalf("got %v, want %v", records, want)
		}
		h, err := Parse(got)
		if err != nil || crc32.Checksum(got[21:], castagnoli) != h.CRC {
			t.Fatalf("%+v, %v", h, err)
		}
		changed := h
		changed.Length, changed.CRC, changed.MaxTimestamp, changed.RecordCount = before.Length, before.CRC, before.MaxTimestamp, before.RecordCount
		changed.Attributes, changed.BaseTimestamp = before.Attributes, before.BaseTimestamp
		if changed != before || h.MaxTimestamp != newest ||
			h.Attributes != before.Attributes|AttrDeleteHorizon || h.BaseTimestamp != 1_800_000_000_000 {
			t.Fatalf("header %+v, was %+v", h, before)
		}
		if o.Xerial != bytes.HasPrefix(got[HeaderBytes:], xerialMagic) {
			t.Error("the framing of snappy changed")
		}
		again, err := Filter(got, capBytes, 1, func(Record) bool { return true })
		if err != nil || !bytes.Equal(again, got) {
			t.Errorf("a delete horizon was moved: %v", err)
		}
		if none, err := Filter(got, capBytes, 1, func(Record) bool { return false }); err != nil || none != nil {
			t.Errorf("nothing kept: %d bytes, %v", len(none), err)
		}
	})
}
