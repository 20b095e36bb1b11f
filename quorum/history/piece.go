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

// FrameBytesMax is the largest valid Piece.Frame (I20).
const FrameBytesMax = frameHeadBytes + payloadMax

// Piece is a block of entries in its on-disk form. Pieces are read for other nodes' backfill and for brokers that have
// fallen behind the feed.
type Piece struct {
	// The piece covers the metadata offsets [First, Next).
	First, Next int64
	// Frame is the encoded block, including its checksum.
	Frame []byte
}

// PieceOf checks that frame is exactly one block with a valid checksum.
func PieceOf(frame []byte) (Piece, error) {
	if len(frame) > FrameBytesMax {
		return Piece{}, fmt.Errorf("frame has %d bytes, the limit is %d", len(frame), FrameBytesMax)
	}
	r := bytes.NewReader(frame)
	kind, payload, err := readFrame(r)
	switch {
	case err != nil:
		return Piece{}, err
	case kind != frameBlock || r.Len() > 0:
		return Piece{}, fmt.Errorf("got a frame of kind %d and %d trailing bytes, want exactly one block", kind, r.Len())
	}
	b, _, err := blockHead(payload)
	return Piece{First: b.first, Next: b.next, Frame: frame}, err
}

// Entries decompresses and decodes the piece.
func (p Piece) Entries() ([]*controllerv1.EntryApplied, error) {
	decoder, err := newDecoder()
	if err != nil {
		return nil, err
	}
	defer decoder.Close()
	return decodeBlock(p.Frame[frameHeadBytes:], decoder)
}

// Pieces calls visit for each piece of the lineage, starting with the one that contains the offset from. It stops at
// the first hole or damaged block, or when visit returns ErrStop. visit may keep the piece.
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

// contiguous returns the segment that contains the offset from, and those that follow it without a gap.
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

// Cost returns the uncompressed size of the entries from the given offset to the end of the log. It stops counting
// above limit. It returns false if any of these entries is missing.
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

// pieces reads the segment's blocks, starting with the one that contains the offset from.
func (s segment) pieces(ctx context.Context, from int64, visit func(Piece) error) error {
	return s.frames(ctx, from, func(f *frameCursor, b block, length int64) error {
		frame, err := f.read(length)
		if err != nil {
			return damagedAt(b.first, "%w", err)
		}
		return visit(Piece{First: b.first, Next: b.next, Frame: frame})
	})
}

// frames calls visit with the header of each block that overlaps the offsets [from, s.Next).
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
			return damagedAt(next, "block starts at metadata offset %d, want %d", b.first, next)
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

// frameCursor points to the start of a block's frame in a segment file.
type frameCursor struct {
	file *os.File
	r    *bufio.Reader
	at   int64
}

// peekBytes covers the frame header, the block header and the zstd header, which has the uncompressed size.
const peekBytes = frameHeadBytes + blockHeadBytes + zstd.HeaderMaxSize

// peek returns the block's header and the frame's length without advancing.
func (f *frameCursor) peek() (b block, length int64, err error) {
	start, err := f.r.Peek(peekBytes)
	if len(start) < frameHeadBytes+blockHeadBytes {
		return block{}, 0, torn(err)
	}
	size := binary.BigEndian.Uint32(start[1:])
	if frameKind(start[0]) != frameBlock || size > payloadMax || size < blockHeadBytes {
		return block{}, 0, fmt.Errorf("got a frame of kind %d with %d bytes, want a block", start[0], size)
	}
	b, compressed, err := blockHead(start[frameHeadBytes:])
	b.raw = int64(size)
	var header zstd.Header
	if header.Decode(compressed) == nil && header.HasFCS {
		b.raw = int64(min(header.FrameContentSize, entriesMax)) //nolint:gosec // bounded here
	}
	return b, frameHeadBytes + int64(size), err
}

// read returns the verified frame without advancing.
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
