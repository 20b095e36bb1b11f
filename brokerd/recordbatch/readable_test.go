package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func mustCompress(t testing.TB, c Compression, plain []byte) (body []byte) {
	t.Helper()
	if err := smallLanes[0].run(func(w *workspace) (err error) { body, err = w.compress(c, plain); return err }); err != nil {
		t.Fatal(err)
	}
	return body
}

func encoded(t testing.TB, e encoder, plain []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	e.Reset(&out)
	_, err := e.Write(plain)
	if err = errors.Join(err, e.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// batchWith returns a batch with a correct header and checksum around any body.
func batchWith(codec Codec, count int32, body []byte) []byte {
	h := Header{
		Length: int32(HeaderBytes - prefixBytes + len(body)),
		Magic:  magicV2, Attributes: int16(codec), LastOffsetDelta: count - 1,
		BaseTimestamp: now, MaxTimestamp: now, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1, RecordCount: count,
	}
	return sealed(append(h.append(nil), body...))
}

// accept checks a batch as a leader does.
func accept(b []byte, topic *Compression) ([]byte, error) {
	h, err := Validate(b, Limits{})
	if err != nil {
		return nil, err
	}
	rules := anyTime(false)
	rules.Compression = topic
	return CheckRecords(b, h, rules)
}

// framing is a way to compress three valid records.
type framing struct {
	codec    Codec
	body     []byte
	readable bool
}

func framings(t testing.TB) map[string]framing {
	plain := mustBuild(t, someRecords(3, 300), BuildOptions{})[HeaderBytes:]
	with := func(codec Codec, plain []byte) []byte {
		return mustCompress(t, Compression{Codec: codec, Xerial: true}, plain)
	}
	patched := func(codec Codec, at int, value byte) []byte { b := with(codec, plain); b[at] = value; return b }
	lz4With := func(options ...lz4.Option) []byte {
		var out bytes.Buffer
		w := lz4.NewWriter(&out)
		invalid := w.Apply(options...)
		_, err := w.Write(plain)
		if err = errors.Join(invalid, err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	le := func(n int) string { return string(binary.LittleEndian.AppendUint32(nil, uint32(n))) }
	stored := func(b []byte) string { return le(len(b)|lz4Stored) + string(b) }
	const javaLZ4 = lz4Magic + "\x60\x40\x82"
	run := bytes.Index(plain, []byte("aaaa"))
	lz4Around := func(block string) []byte { // the block replaces 20 equal bytes
		return []byte(javaLZ4 + stored(plain[:run]) + le(len(block)) + block + stored(plain[run+20:]) + le(0))
	}
	zstdWindow := func(log byte) []byte {
		return slices.Concat([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, (log - 10) << 3}, []byte(le(len(plain)<<3 | 1)[:3]), plain)
	}
	all := map[string]framing{
		"gzip with reserved flags":      {CodecGzip, patched(CodecGzip, 3, 0x80), false},
		"snappy without framing":        {CodecSnappy, s2.EncodeSnappy(nil, plain), true},
		"snappy that is S2":             {CodecSnappy, s2.Encode(nil, plain), false},
		"snappy of xerial 0":            {CodecSnappy, patched(CodecSnappy, 11, 0), true},
		"lz4 with all options":          {CodecLZ4, lz4With(lz4.BlockChecksumOption(true), lz4.SizeOption(uint64(len(plain)))), true},
		"lz4 in the legacy format":      {CodecLZ4, lz4With(lz4.LegacyOption(true)), false},
		"lz4 with dependent blocks":     {CodecLZ4, []byte(lz4Magic + "\x40\x40\xc0" + stored(plain) + le(0)), false},
		"lz4 with an empty block":       {CodecLZ4, []byte(javaLZ4 + stored(nil) + stored(plain) + le(0)), false},
		"lz4 with 5 last literals":      {CodecLZ4, lz4Around("\x1aa\x01\x00\x50aaaaa"), true},
		"lz4 with 4 last literals":      {CodecLZ4, lz4Around("\x1ba\x01\x00\x40aaaa"), false},
		"zstd with a window of 128 MiB": {CodecZstd, zstdWindow(27), true},
		"zstd with a window of 256 MiB": {CodecZstd, zstdWindow(28), false},
	}
	for codec := CodecGzip; codec <= CodecZstd; codec++ {
		name, body := codec.String(), with(codec, plain)
		all[name] = framing{codec, body, true}
		all[name+" cut short"] = framing{codec, body[:len(body)-4], false}
		all[name+" and a byte"] = framing{codec, append(slices.Clone(body), 0), false}
		all[name+" twice"] = framing{codec, with(codec, body), false}
		all[name+" in two frames"] = framing{codec, slices.Concat(with(codec, plain[:100]), with(codec, plain[100:])), codec == CodecZstd}
	}
	return all
}

// Java, librdkafka or franz-go cannot read each of the refused framings.
func TestOnlyFramingsThatAllConsumersReadAreAccepted(t *testing.T) {
	for name, f := range framings(t) {
		_, err := accept(batchWith(f.codec, 3, f.body), nil)
		if f.readable && err != nil || !f.readable && !errors.Is(err, ErrInvalidRecord) {
			t.Errorf("%s: got %v, but readable is %t", name, err, f.readable)
		}
	}
}

var topicCodecs = []string{"uncompressed", "gzip", "snappy", "lz4", "zstd", ""}

func TestConversionChangesOnlyTheCodec(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		o.Producer, o.Attributes = &Producer{ID: 9, Epoch: 2, BaseSequence: 11}, AttrTransactional
		records := someRecords(20, 10_000)
		b := mustBuild(t, records, o)
		for codec, name := range topicCodecs[:CodecZstd+1] {
			stored, err := accept(b, CompressionOf(name, 1))
			got, invalid := Validate(stored, Limits{})
			want := decode(b)
			want.Length, want.CRC, want.Attributes = got.Length, got.CRC, AttrTransactional|int16(codec)
			if err != nil || invalid != nil || got != want || !reflect.DeepEqual(collect(t, stored), records) {
				t.Fatalf("%s: got %+v, want %+v and the same records: %v, %v", name, got, want, err, invalid)
			}
			if Codec(codec) == o.Codec && &stored[0] != &b[0] {
				t.Errorf("%s: a batch with the topic's codec was copied", name)
			}
		}
	})
}

func TestAHigherLevelCompressesBetter(t *testing.T) {
	var plain []byte
	for i := range 2000 {
		plain = fmt.Appendf(plain, `{"user":"%x","page":"/%o"}`, i*i%97*1234567, i*i%211*7654321)
	}
	for codec, levels := range map[Codec][]int{CodecGzip: {1, -1, 9}, CodecLZ4: {9, 1, 8, 10, 17}, CodecZstd: {-131072, 3, 22}} {
		var sizes []int
		for _, level := range levels {
			body := mustCompress(t, Compression{Codec: codec, Level: level}, plain)
			if got, err := decompress(codec, body, capBytes); err != nil || !bytes.Equal(got, plain) {
				t.Fatalf("%s at level %d: %v", codec, level, err)
			}
			sizes = append(sizes, len(body))
		}
		if sizes[len(sizes)-1] >= sizes[0] {
			t.Errorf("%s: the levels %v give %v bytes", codec, levels, sizes)
		}
	}
}

var franzDecompressor = kgo.DefaultDecompressor()

// readWithFranz returns an error unless franz-go reads exactly the given records from a batch at offset 100.
func readWithFranz(b []byte, want []Record) error {
	SetPosition(b, 100, 0)
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: 100},
		&kmsg.FetchResponseTopicPartition{RecordBatches: b}, franzDecompressor, nil)
	if got.Err != nil || len(got.Records) != len(want) || next != decode(b).NextOffset() {
		return errors.Join(fmt.Errorf("franz-go read %d of %d records, and continues at %d",
			len(got.Records), len(want), next), got.Err)
	}
	same := func(a kgo.RecordHeader, b RecordHeader) bool {
		return a.Key == string(b.Key) && bytes.Equal(a.Value, b.Value)
	}
	for i, r := range got.Records {
		if w := want[i]; r.Offset != int64(100+i) || !bytes.Equal(r.Key, w.Key) ||
			!bytes.Equal(r.Value, w.Value) || !slices.EqualFunc(r.Headers, w.Headers, same) {
			return fmt.Errorf("franz-go read %+v as record %d, want %+v", r, i, w)
		}
	}
	return nil
}

func TestReadWithFranzFindsSkippedOffsets(t *testing.T) {
	if readWithFranz(batchWith(CodecNone, 1, appendRecord(nil, rawRecord{offsetDelta: 60})), []Record{{}}) == nil {
		t.Error("an offset delta of 60 was not noticed")
	}
}

// FuzzProduce checks that franz-go reads every accepted batch whole and at the right offsets, with each
// compression.type. If pack is set, the body is compressed first, so that changed records pass the checksum of the
// codec.
func FuzzProduce(f *testing.F) {
	all := framings(f)
	for i, name := range slices.Sorted(maps.Keys(all)) {
		f.Add(uint8(all[name].codec), uint8(len(topicCodecs)-1), uint8(3), false, all[name].body)
		f.Add(uint8(i), uint8(i), uint8(3), true, mustBuild(f, someRecords(3, i), BuildOptions{})[HeaderBytes:])
		f.Add(uint8(i), uint8(i), uint8(1), true, appendRecord(nil, rawRecord{offsetDelta: 60}))
	}
	f.Fuzz(func(t *testing.T, from, to, count uint8, pack bool, body []byte) {
		codec := Codec(from % uint8(len(codecNames)))
		if pack {
			body = mustCompress(t, Compression{Codec: codec}, body)
		}
		sent := batchWith(codec, int32(count), body)
		stored, err := accept(sent, CompressionOf(topicCodecs[int(to)%len(topicCodecs)], 0))
		if err != nil {
			return
		}
		if err := readWithFranz(stored, collect(t, sent)); err != nil {
			t.Fatal(err)
		}
		collect(t, stored) // compaction reads it too
	})
}
