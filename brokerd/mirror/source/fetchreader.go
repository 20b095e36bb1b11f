package source

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"

	"github.com/skiffmq/skiff/brokerd/mirror/committed"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/internal/wire"
)

const (
	// abortedMax bounds the aborted transactions of one partition. PartitionBytesMax holds far fewer.
	// More than abortedFew count as a large batch.
	abortedMax, abortedFew = 1 << 18, 1 << 10
	// nameBytesMax is the length of the longest topic name.
	nameBytesMax = 249
)

// buffers holds the memory for the records of one partition. Those at index i have 1<<i bytes, up to PartitionBytesMax.
// With one pool, a few bytes could hold a large buffer.
var buffers [23]sync.Pool

// fetchReader decodes a Fetch response of the version fetchByName or fetchByID while it arrives. kmsg would need all of
// it in memory, and one huge batch would fail every partition. After the first error, the methods return zero values.
type fetchReader struct {
	body     io.Reader
	flexible bool
	memory   *Memory
	err      error
	scratch  [nameBytesMax]byte
}

// header reads the fields before the topics.
func (r *fetchReader) header() (code int16, sessionID int32) {
	r.skipTags()
	r.skip(4) // the throttle time; the broker also delays the next request
	return r.int16(), r.int32()
}

// partitions reads the rest.
func (r *fetchReader) partitions(ctx context.Context, visit func(fetchedName, committed.Fetched, error)) error {
	for topics := r.length(); topics > 0 && r.err == nil; topics-- {
		name, size := fetchedName{byID: r.flexible}, 16
		if !r.flexible {
			size = int(r.int16())
		}
		name.topic = string(r.bytes(size))
		for n := r.length(); n > 0 && r.err == nil; n-- {
			name.number = r.int32()
			r.partition(ctx, func(f committed.Fetched, err error) { visit(name, f, err) })
			r.skipTags()
		}
		r.skipTags()
	}
	return r.err
}

func (r *fetchReader) partition(ctx context.Context, visit func(committed.Fetched, error)) {
	failed := kerr.ErrorForCode(r.int16())
	f := committed.Fetched{High: r.int64(), Stable: r.int64(), Start: r.int64()}
	if failed == nil && (f.Start < 0 || f.Stable < 0 || f.Stable > f.High || f.Start > f.High) {
		failed = fmt.Errorf("%w: log start offset %d, last stable offset %d, high watermark %d",
			wire.ErrMalformed, f.Start, f.Stable, f.High)
	}
	n := r.length()
	large := n > abortedFew && r.err == nil
	if large {
		defer r.reserve(ctx, r.memory.large, 1)()
	}
	for ; n > 0 && r.err == nil; n-- {
		aborted := kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: r.int64(), FirstOffset: r.int64()}
		if r.skipTags(); len(f.Aborted) < abortedMax {
			f.Aborted = append(f.Aborted, aborted)
		} else if failed == nil {
			failed = fmt.Errorf("%w: it comes with more than %d aborted transactions", committed.ErrBadBatch, abortedMax)
		}
	}
	r.skip(4) // the preferred replica, which a consumer without a rack does not get
	size := r.length()
	if failed == nil && size > r.memory.batchBytes {
		failed = fmt.Errorf("%w: %w: %d bytes, and socket.request.max.bytes or the memory limit allows %d",
			committed.ErrBadBatch, recordbatch.ErrTooLarge, size, r.memory.batchBytes)
	}
	if failed != nil {
		r.skip(size)
	} else if size > 0 && r.err == nil {
		class := bits.Len(uint(size - 1))
		if !large && size > PartitionBytesMax {
			defer r.reserve(ctx, r.memory.large, 1)()
		} else if !large {
			defer r.reserve(ctx, r.memory.records, 1<<class)()
		}
		if r.err != nil {
			return
		} else if size > PartitionBytesMax {
			f.Batches = make([]byte, size)
		} else {
			buf, pooled := buffers[class].Get().(*[]byte)
			if !pooled {
				buf = new(make([]byte, 1<<class))
			}
			defer buffers[class].Put(buf)
			f.Batches = (*buf)[:size]
		}
		_, r.err = io.ReadFull(r.body, f.Batches)
	}
	if r.err == nil {
		visit(f, failed)
	}
}

// reserve waits for n of a budget.
func (r *fetchReader) reserve(ctx context.Context, budget *semaphore.Weighted, n int64) (release func()) {
	if r.err = budget.Acquire(ctx, n); r.err != nil {
		return func() {}
	}
	return func() { budget.Release(n) }
}

// bytes returns the next n bytes, which are valid until the next call. After an error it returns 8 zero bytes.
func (r *fetchReader) bytes(n int) []byte {
	if r.err == nil && (n < 0 || n > len(r.scratch)) {
		r.err = fmt.Errorf("%w: a topic name of %d bytes", wire.ErrMalformed, n)
	}
	if r.err == nil {
		_, r.err = io.ReadFull(r.body, r.scratch[:n])
	}
	if r.err != nil {
		return make([]byte, 8)
	}
	return r.scratch[:n]
}

func (r *fetchReader) int16() int16 { return int16(binary.BigEndian.Uint16(r.bytes(2))) }

func (r *fetchReader) int32() int32 { return int32(binary.BigEndian.Uint32(r.bytes(4))) }

func (r *fetchReader) int64() int64 { return int64(binary.BigEndian.Uint64(r.bytes(8))) }

// uvarint reads a number of at most 35 bits.
func (r *fetchReader) uvarint() (n int) {
	for shift, more := 0, true; more && shift < 35; shift += 7 {
		b := r.bytes(1)[0]
		n, more = n|int(b&0x7f)<<shift, b >= 0x80
	}
	return n
}

// length reads the length of a list or of the records. Null has length 0.
func (r *fetchReader) length() int {
	if r.flexible {
		return max(r.uvarint()-1, 0)
	}
	return max(int(r.int32()), 0)
}

func (r *fetchReader) skip(n int) {
	if n <= len(r.scratch) {
		r.bytes(n)
	} else if r.err == nil {
		_, r.err = io.CopyN(io.Discard, r.body, int64(n))
	}
}

func (r *fetchReader) skipTags() {
	if r.flexible {
		for n := r.uvarint(); n > 0 && r.err == nil; n-- {
			r.uvarint()
			r.skip(r.uvarint())
		}
	}
}
