package recordbatch

import (
	"errors"
	"runtime"
	"weak"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// smallPlainBytes and mediumPlainBytes are the decompressed sizes up to which a batch stays in the small and the
	// medium lane.
	smallPlainBytes, mediumPlainBytes = 2 << 20, 16 << 20
	// plainBytesMax caps the maxBytes argument.
	plainBytesMax = 1 << 30
	// smallSlotBytes is about the memory of a small slot with the buffers of a codec.
	smallSlotBytes = 8 << 20
	// smallSlotsMax is twice Kafka's default of num.io.threads.
	smallSlotsMax = 16
)

// workspace is the memory for decompressing and compressing one batch.
// It is reused, so a check allocates almost nothing.
type workspace struct {
	plain []byte
	gzip  gzip.Reader
	lz4   *lz4.Reader
	zstd  *zstd.Decoder
	// encoders has the last encoder of each codec, and levels has its level.
	encoders [CodecZstd + 1]encoder
	levels   [CodecZstd + 1]int
}

// slot is the right to use a workspace. The garbage collector frees an idle one, unless it is kept.
type slot struct {
	idle weak.Pointer[workspace]
	kept *workspace
	// zstd exists from the start, because it has a channel, which must not belong to the synctest bubble of its first
	// user.
	zstd *zstd.Decoder
}

// lane holds the free slots for batches of one size.
type lane chan slot

func newLane(slots int) lane {
	l := make(lane, slots)
	for range slots {
		l <- slot{zstd: mustNewZstdDecoder()}
	}
	return l
}

// The lanes of this process. smallLanes[i] has i+1 slots, and a broker uses the one that fits its memory.
var (
	mediumLane, largeLane = newLane(1), newLane(1)
	smallLanes            = func() (lanes []lane) {
		for i := range min(runtime.GOMAXPROCS(0), smallSlotsMax) {
			lanes = append(lanes, newLane(i+1))
		}
		return lanes
	}()
)

// run waits for a slot, and calls use with its workspace.
func (l lane) run(use func(*workspace) error) error {
	s := <-l
	defer func() { l <- s }()
	w := s.idle.Value()
	if w == nil {
		w = &workspace{zstd: s.zstd}
		if s.idle = weak.Make(w); l != mediumLane && l != largeLane {
			s.kept = w
		}
	}
	return use(w)
}

// withPlain passes the uncompressed records to use, which must not keep them, block or decompress another batch.
//
// A request of 4 KiB can expand to maxBytes, so the request budget does not bound this memory (I20). The lanes do. A
// batch that outgrows its lane leaves it, and starts again in the next one.
// So it never delays smaller batches for long.
func withPlain(codec Codec, body []byte, maxBytes int, use func(w *workspace, plain []byte) error) error {
	maxBytes = min(max(maxBytes, 0), plainBytesMax)
	current, next := smallLanes[min(max(maxBytes/smallSlotBytes, 1), len(smallLanes))-1], mediumLane
	for limit := smallPlainBytes; ; limit *= mediumPlainBytes / smallPlainBytes {
		err := current.run(func(w *workspace) error {
			plain, err := w.decompress(codec, body, min(limit, maxBytes))
			if err != nil {
				return err
			}
			return use(w, plain)
		})
		if limit >= maxBytes || !errors.Is(err, ErrExpansion) {
			return err
		}
		current, next = next, largeLane
	}
}
