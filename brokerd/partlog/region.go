package partlog

import (
	"errors"
	"fmt"
	"io"
	"syscall"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// RegionBytesMin is the smallest Region. Copying fewer bytes is cheaper than the system calls of a region.
const RegionBytesMin = 32 << 10

// smallBatchesPerRead is how many batches below 4 KiB maybeSpan reads at once.
// Of larger ones it reads only the headers.
const smallBatchesPerRead = 64

// Socket is a connection to which a Region can be sent, such as a *net.TCPConn.
type Socket interface {
	io.Writer
	syscall.Conn
}

// Region is a range of whole batches that stays in its segment file until it is sent. Its bytes never change, whatever
// happens to the log (I33). It holds the file open, so it must be closed. It is not safe for concurrent use.
type Region struct {
	handle *vfs.Handle
	file   vfs.SendableFile
	// position is the next byte to send, and end the position after the last batch.
	position, end int64
}

// Len returns the number of bytes that have not been sent. It returns 0 for nil.
func (r *Region) Len() int {
	if r == nil {
		return 0
	}
	return int(r.end - r.position)
}

// Send sends the next n bytes, or all that remain. The error is ErrStorage if the file cannot be read.
func (r *Region) Send(socket Socket, n int) error {
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	for end := min(r.position+int64(n), r.end); r.position < end; {
		sent, err := r.file.SendTo(raw, r.position, int(end-r.position))
		r.position += int64(sent)
		if errors.Is(err, syscall.EIO) {
			return r.readError(err)
		}
		// Other errors do not say which side has failed, and some file systems do not support the call.
		if err != nil {
			if err := r.copyTo(socket, end); err != nil {
				return err
			}
		}
	}
	return nil
}

// copyTo sends some of the bytes below end through a buffer.
func (r *Region) copyTo(socket Socket, end int64) error {
	buf := make([]byte, min(end-r.position, scanWindowBytes))
	if err := readFull(r.file, buf, r.position); err != nil {
		return r.readError(err)
	}
	n, err := socket.Write(buf)
	r.position += int64(n)
	return err
}

func (r *Region) readError(err error) error {
	return fmt.Errorf("%w: send %s: %w", ErrStorage, r.handle.Name(), err)
}

// Close releases the file. Call it exactly once.
func (r *Region) Close() {
	r.handle.Release()
	r.handle.ReleaseRegion()
}

// span is where one attempt of a read has found a region.
type span struct {
	segment    *segment
	start, end int64
	// readable is end, or the segment's size if the reader may read all of it. One mark then covers all its regions.
	readable   int64
	generation uint64
}

// allowsRegion reports whether a read that begins with the batch first may return a region.
//
// A region cannot leave out empty batches. Compaction leaves those below TruncationFloor.
func (l *Log) allowsRegion(file vfs.File, first recordbatch.Header) bool {
	_, sendable := file.(vfs.SendableFile)
	return sendable && !l.unmarkable.Load() && first.RecordCount > 0 && first.BaseOffset >= l.TruncationFloor()
}

// maybeSpan sets r.span to the whole batches below upTo in the most bytes at start, and returns the offset after them.
// It reports false if they are too few for a region.
// It also does so after an error, which the ordinary read then reports.
//
// It checks every header, because no checksum lets a consumer find a wrong base offset or leader epoch.
func (l *Log) maybeSpan(v *view, r *logRead, w walker, base, most, upTo int64) (next int64, ok bool) {
	i := v.indexOf(r.Offset)
	s, start := v.segments[i], w.position
	window := scanWindows.Get().(*[]byte)
	defer scanWindows.Put(window)
	w = walker{file: w.file, position: start, limit: w.limit, window: (*window)[:recordbatch.HeaderBytes]}
	for next = base; w.position < w.limit; {
		h, err := w.headerAt(next)
		if err == nil && (h.LastOffset() >= upTo || w.position+h.Size() > start+most) {
			break
		}
		if err != nil || v.checkPosition(h, next) != nil {
			return 0, false
		}
		next, w.window = h.NextOffset(), (*window)[:recordbatch.HeaderBytes]
		if w.skip(h); h.Size() < scanWindowBytes/smallBatchesPerRead {
			w.window = (*window)[:h.Size()*smallBatchesPerRead]
		}
	}
	if w.position-start < RegionBytesMin {
		return 0, false
	}
	r.span = span{segment: s, start: start, end: w.position, readable: w.position, generation: l.generation.Load()}
	if s != v.active() && v.segments[i+1].base <= upTo {
		r.span.readable = w.limit
	}
	return next, true
}

// openRegion returns the region of a span. It returns nil if too many regions are open, if the file cannot be marked,
// or if the log has changed since the read.
func (l *Log) openRegion(at span) *Region {
	s := at.segment
	if !s.log.ReserveRegion() {
		return nil
	}
	file, err := s.log.Acquire()
	if err != nil {
		s.log.ReleaseRegion()
		return nil
	}
	sendable, ok := file.(vfs.SendableFile)
	r := &Region{handle: s.log, file: sendable, position: at.start, end: at.end}
	marked := ok && (at.end <= s.sent.Load() || l.maybeMarkSent(s, sendable, at.readable, at.generation))
	if !marked || l.generation.Load() != at.generation {
		r.Close()
		return nil
	}
	return r
}
