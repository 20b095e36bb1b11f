package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"weak"

	"github.com/klauspost/compress/zstd"
)

// The batches decompress to 64 MiB. Rejecting them must not use more memory than the limit allows.
func TestExpansionIsBounded(t *testing.T) {
	bomb := []Record{{Value: make([]byte, 64<<20)}}
	const small = 1 << 20
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		b := mustBuild(t, bomb, o)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := Iterate(b, small, func(Record) bool { return true })
		runtime.ReadMemStats(&after)
		if !errors.Is(err, ErrExpansion) {
			t.Fatalf("got %v, want %v", err, ErrExpansion)
		}
		if spent := after.TotalAlloc - before.TotalAlloc; spent > 16*small {
			t.Fatalf("spent %d bytes on a cap of %d", spent, small)
		}
	})
}

// A streaming zstd encoder, such as Java's, omits the content length from the frame header.
func TestStreamsOfUnknownLength(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for _, size := range []int{0, 1, 100_000, 1 << 17, 700_000} {
		for _, noise := range []int{0, 1, 256} {
			want := make([]byte, size)
			for i := range want {
				if noise > 0 && rnd.IntN(256) < noise {
					want[i] = byte(rnd.Uint32())
				}
			}
			for _, level := range []zstd.EncoderLevel{zstd.SpeedFastest, zstd.SpeedBestCompression} {
				checkStream(t, want, level)
			}
		}
	}
}

// The length in the first frame does not cover the following frames.
func TestFramesOneAfterTheOther(t *testing.T) {
	want := bytes.Repeat([]byte("again and again "), 100_000)
	both := bytes.Repeat(mustCompress(t, Compression{Codec: CodecZstd}, want), 2)
	if plain, err := decompress(CodecZstd, both, math.MaxInt); err != nil || len(plain) != 2*len(want) {
		t.Fatalf("%d bytes of %d, %v", len(plain), 2*len(want), err)
	}
	if _, err := decompress(CodecZstd, both, 2*len(want)-1); !errors.Is(err, ErrExpansion) {
		t.Fatal(err)
	}
}

func decompress(codec Codec, body []byte, maxBytes int) (out []byte, err error) {
	err = withPlain(codec, body, maxBytes, func(_ *workspace, plain []byte) error { out = bytes.Clone(plain); return nil })
	return out, err
}

func checkStream(t *testing.T, want []byte, level zstd.EncoderLevel) {
	t.Helper()
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(level))
	if err != nil {
		t.Fatal(err)
	}
	body := encoded(t, flushing{encoder}, want)
	size := len(want)
	for _, most := range []int{size, size + 1, 2*size + 5, math.MaxInt} {
		if plain, err := decompress(CodecZstd, body, most); err != nil || !bytes.Equal(plain, want) {
			t.Fatalf("%d bytes, at most %d: got %d, %v", size, most, len(plain), err)
		}
	}
	for _, most := range []int{-1, size / 2, size - 1} {
		if max(most, 0) >= size {
			continue
		}
		if _, err := decompress(CodecZstd, body, most); !errors.Is(err, ErrExpansion) {
			t.Fatalf("%d bytes, at most %d: %v", size, most, err)
		}
	}
	if len(body) > 20 {
		if _, err := decompress(CodecZstd, body[:len(body)-5], math.MaxInt); !errors.Is(err, ErrInvalidRecord) {
			t.Fatalf("%d bytes, cut short: %v", size, err)
		}
	}
}

// flushing flushes after each write, which hides the total length from the encoder.
type flushing struct{ *zstd.Encoder }

func (f flushing) Write(b []byte) (int, error) {
	n, err := f.Encoder.Write(b)
	return n, errors.Join(err, f.Flush())
}

// Each codec gets an almost empty frame whose header announces the maximum size.
func TestClaimedSizesAreNotAllocated(t *testing.T) {
	for range smallLanes { // each slot allocates its buffer once
		if _, err := decompress(CodecSnappy, []byte{0}, 1<<30); err != nil {
			t.Fatal(err)
		}
	}
	claim := binary.AppendUvarint(nil, 512<<20)
	for name, body := range map[string][]byte{
		"snappy": claim,
		"snappy xerial": append(append(append([]byte{}, xerialMagic...), 0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, byte(len(claim))),
			claim...),
		"xerial length": append(append([]byte{}, xerialMagic...), 0, 0, 0, 1, 0, 0, 0, 1, 0x7f, 0xff, 0xff, 0xff),
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, err := decompress(CodecSnappy, body, 1<<30)
			runtime.ReadMemStats(&after)
			if spent := after.TotalAlloc - before.TotalAlloc; err == nil || spent > 1<<20 {
				t.Fatalf("err %v, spent %d bytes", err, spent)
			}
		})
	}
}

func TestLargeBatchesAreDecompressedOneAtATime(t *testing.T) {
	b := mustBuild(t, []Record{{Value: make([]byte, 3<<20)}}, BuildOptions{Codec: CodecZstd})
	var inMemory atomic.Int32
	var readers sync.WaitGroup
	for range 16 {
		readers.Go(func() {
			err := Iterate(b, 128<<20, func(Record) bool {
				defer inMemory.Add(-1)
				if n := inMemory.Add(1); n > 1 {
					t.Errorf("%d large batches are in memory", n)
				}
				runtime.Gosched()
				return true
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	readers.Wait()
}

func TestTheHeadersOfARecordAreLimited(t *testing.T) {
	b := mustBuild(t, []Record{{Headers: make([]RecordHeader, 100_000)}}, BuildOptions{})
	if err := Iterate(b, 1<<20, func(Record) bool { return true }); !errors.Is(err, ErrInvalidRecord) {
		t.Fatalf("got %v, want %v", err, ErrInvalidRecord)
	}
}

func TestSmallerBatchesDoNotWaitForLargerOnes(t *testing.T) {
	everyCodec(t, func(t *testing.T, o BuildOptions) {
		for i, busy := range []lane{largeLane, mediumLane} {
			s := <-busy
			defer func() { busy <- s }()
			b := mustBuild(t, []Record{{Value: make([]byte, []int{3 << 20, 1 << 20}[i])}}, o)
			if err := Iterate(b, 128<<20, func(Record) bool { return true }); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestAnIdleLaneFreesItsLargeBuffer(t *testing.T) {
	b := mustBuild(t, someRecords(30, 100_000), BuildOptions{Codec: CodecZstd})
	var buffer weak.Pointer[byte]
	err := Iterate(b, capBytes, func(r Record) bool { buffer = weak.Make(&r.Value[0]); return false })
	if runtime.GC(); err != nil || buffer.Value() != nil {
		t.Errorf("the buffer is still in memory: %v", err)
	}
}
