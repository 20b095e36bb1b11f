package history

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"sort"

	"github.com/klauspost/compress/zstd"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// FrameBytesMax bounds the frame of a piece (I20).
const FrameBytesMax = frameHeadBytes + payloadMax

// Piece is a block of entries as a file holds it, for those who fold the entries themselves.
type Piece struct {
	// First is the metadata offset of its first entry, Next the one behind its last.
	First, Next int64
	// Frame is what the file holds, its checksum included.
	Frame []byte
}

// PieceOf reads a frame that came from elsewhere. The error says that it is not whole, not sound, or no block.
func PieceOf(frame []byte) (Piece, error) {
	if len(frame) > FrameBytesMax {
		return Piece{}, fmt.Errorf("a frame of %d bytes, at most %d", len(frame), FrameBytesMax)
	}
	r := bytes.NewReader(frame)
	kind, payload, err := readFrame(r)
	switch {
	case err != nil:
		return Piece{}, err
	case kind != frameBlock || r.Len() > 0:
		return Piece{}, fmt.Errorf("a frame of kind %d with %d bytes behind it, want one block", kind, r.Len())
	}
	b, _, err := blockHead(payload)
	return Piece{First: b.first, Next: b.next, Frame: frame}, err
}

// Entries decodes the entries.
func (p Piece) Entries() ([]*controllerv1.EntryApplied, error) {
	decoder, err := newDecoder()
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decodeBlock(p.Frame[frameHeadBytes:], decoder)
}

// Pieces hands on the pieces that hold the entries of a lineage from a metadata offset on, as far as they are flushed and
// without a gap; what is damaged is one. The first one may begin before the offset. Nothing is folded, and one piece is in memory at a time; visit
// may keep it. ErrStop ends it without an error.
func (l *Log) Pieces(ctx context.Context, lineage fsm.LineageID, from int64, visit func(Piece) error) error {
	for _, s := range l.contiguous(lineage, from) {
		err := s.pieces(ctx, from, visit)
		if errors.Is(err, ErrStop) || l.noteDamage(s, err) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%s: %w", s.path, err)
		}
	}
	return nil
}

// contiguous returns the segments of a lineage that follow one another without a gap, the first of which holds the entry at from.
func (l *Log) contiguous(lineage fsm.LineageID, from int64) []segment {
	segments := l.copySegments()
	at := sort.Search(len(segments), func(i int) bool { return segments[i].First > from }) - 1
	if at < 0 || from >= segments[at].Next || segments[at].Lineage != lineage {
		return nil
	}
	end := at + 1
	for end < len(segments) && segments[end].First == segments[end-1].Next && segments[end].Lineage == lineage {
		end++
	}
	return segments[at:end]
}

// Cost tells how many bytes the entries of a lineage from a metadata offset to the end have, uncompressed. It looks no further
// than limit. It is false when the entry at the offset is not there, or a hole is behind it.
func (l *Log) Cost(ctx context.Context, lineage fsm.LineageID, from, limit int64) (int64, bool, error) {
	run := l.contiguous(lineage, from)
	if len(run) == 0 {
		return 0, false, nil
	}
	if all := l.copySegments(); all[len(all)-1].First > run[len(run)-1].First {
		return 0, false, nil
	}
	bytes := int64(0)
	for _, s := range run {
		err := s.frames(ctx, from, func(_ *frameCursor, b block, _ int64) error {
			if bytes += b.raw; bytes > limit {
				return ErrStop
			}
			return nil
		})
		if errors.Is(err, ErrStop) {
			break
		}
		if l.noteDamage(s, err) {
			return 0, false, nil
		}
		if err != nil {
			return 0, false, fmt.Errorf("%s: %w", s.path, err)
		}
	}
	return bytes, true, nil
}

// pieces reads the blocks of a segment that end behind a metadata offset.
func (s segment) pieces(ctx context.Context, from int64, visit func(Piece) error) error {
	return s.frames(ctx, from, func(f *frameCursor, b block, length int64) error {
		frame, err := f.read(length)
		if err != nil {
			return damagedAt(b.first, "%w", err)
		}
		return visit(Piece{First: b.first, Next: b.next, Frame: frame})
	})
}

// frames tells visit of the blocks that end behind a metadata offset, up to where the segment was written when it was copied.
func (s segment) frames(ctx context.Context, from int64, visit func(f *frameCursor, b block, length int64) error) error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	if _, err := file.Seek(s.Base, io.SeekStart); err != nil {
		return err
	}
	f := &frameCursor{file: file, r: bufio.NewReaderSize(file, peekBytes), at: s.Base}
	for next := s.First; next < s.Next; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b, length, err := f.peek()
		if err != nil {
			return damagedAt(next, "%w", err)
		}
		if b.first != next {
			return damagedAt(next, "a block from metadata offset %d, want %d", b.first, next)
		}
		if next = b.next; next > from {
			if err := visit(f, b, length); err != nil {
				return err
			}
		}
		if err := f.skip(length); err != nil {
			return err
		}
	}
	return nil
}

// frameCursor stands at the beginning of a block's frame in a file.
type frameCursor struct {
	file *os.File
	r    *bufio.Reader
	at   int64
}

// peekBytes are enough to tell of a block what it is, and its size before it was compressed.
const peekBytes = frameHeadBytes + blockHeadBytes + zstd.HeaderMaxSize

// peek reads what the block is and how long its frame is, and stays where it is.
func (f *frameCursor) peek() (b block, length int64, err error) {
	start, err := f.r.Peek(peekBytes)
	if len(start) < frameHeadBytes+blockHeadBytes {
		return block{}, 0, torn(err)
	}
	size := binary.BigEndian.Uint32(start[1:])
	if frameKind(start[0]) != frameBlock || size > payloadMax || size < blockHeadBytes {
		return block{}, 0, fmt.Errorf("a frame of kind %d with %d bytes among the entries", start[0], size)
	}
	b, compressed, err := blockHead(start[frameHeadBytes:])
	b.raw = int64(size)
	var header zstd.Header
	if header.Decode(compressed) == nil && header.HasFCS {
		b.raw = int64(min(header.FrameContentSize, entriesMax)) //nolint:gosec // bounded here
	}
	return b, frameHeadBytes + int64(size), err
}

// read reads the frame and checks it, and stays where it is.
func (f *frameCursor) read(length int64) ([]byte, error) {
	frame := make([]byte, length)
	if _, err := f.file.ReadAt(frame, f.at); err != nil {
		return nil, torn(err)
	}
	_, err := PieceOf(frame)
	return frame, err
}

func (f *frameCursor) skip(length int64) error {
	f.at += length
	if _, err := f.file.Seek(f.at, io.SeekStart); err != nil {
		return err
	}
	f.r.Reset(f.file)
	return nil
}
