package partlog

import (
	"cmp"
	"fmt"
	"io"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// IntactTail is the valid batches behind the damage at which recovery cuts a log.
type IntactTail struct {
	// First is the offset of the cut, and Last the last offset of a valid batch. Bytes is the size of those batches.
	First, Last, Bytes int64
	// Write writes the batches. It is valid only during the call of Options.SaveTail.
	Write func(io.Writer) error
}

// lostTo returns the last offset of an intact batch in the data that cut removes, or NoOffset. This distinguishes a
// torn final write, which is normal after a crash, from damage that loses records. It passes such batches to
// Options.SaveTail.
func (r *recovery) lostTo(bad int, position int64) (_ int64, err error) {
	t := IntactTail{First: r.end, Write: func(w io.Writer) error {
		_, err := r.eachIntact(bad, position, func(batch *io.SectionReader) error {
			_, err := io.CopyN(w, batch, batch.Size())
			return err
		})
		return err
	}}
	t.Last, err = r.eachIntact(bad, position, func(batch *io.SectionReader) error {
		t.Bytes += batch.Size()
		return nil
	})
	if save := r.log.opts.SaveTail; err == nil && t.Bytes > 0 && save != nil {
		err = save(t)
	}
	return t.Last, err
}

// eachIntact is walker.lastIntact for the rest of the log, from position in segment number bad.
func (r *recovery) eachIntact(bad int, position int64, visit func(*io.SectionReader) error) (int64, error) {
	lost := NoOffset
	for _, s := range r.segments[bad:] {
		err := s.scan(position, func(w *walker) error {
			last, err := w.lastIntact(r.end, visit)
			lost = max(lost, last)
			return err
		})
		if err != nil {
			return NoOffset, err
		}
		position = 0
	}
	return lost, nil
}

// checkNewEpoch verifies a batch that raises the leader epoch from previous. No checksum covers that field, and a log
// that ends with too high an epoch would win every comparison.
//
// The next batch confirms or refutes the epoch. For the last batch there is only Options.EpochLimit.
func (r *recovery) checkNewEpoch(w *walker, h recordbatch.Header, previous int32) error {
	var b [recordbatch.HeaderBytes]byte
	var err error
	if at := w.position + h.Size(); at+int64(len(b)) <= w.at+int64(w.held) {
		copy(b[:], w.window[at-w.at:])
	} else if at+int64(len(b)) <= w.limit {
		err = readFull(w.file, b[:], at)
	} else if s := (&view{segments: r.segments}).containing(h.NextOffset()); s.base == h.NextOffset() &&
		s.size.Load() >= int64(len(b)) {
		err = s.withFile(func(file vfs.File) error { return readFull(file, b[:], 0) })
	}
	limit := r.log.opts.EpochLimit
	wrong := limit > 0 && previous < limit && h.LeaderEpoch >= limit && h.BaseOffset >= r.meta.recoveryPoint
	if next, invalid := parseHeader(b[:]); invalid == nil && next.BaseOffset == h.NextOffset() {
		wrong = next.LeaderEpoch >= previous && next.LeaderEpoch < h.LeaderEpoch
	}
	if !wrong {
		return err
	}
	return cmp.Or(err, fmt.Errorf("%w: leader epoch %d of the batch at offset %d is too high",
		ErrCorruptBatch, h.LeaderEpoch, h.BaseOffset))
}
