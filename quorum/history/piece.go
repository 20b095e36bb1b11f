package history

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"sort"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// FrameBytesMax is the largest valid Piece.Frame (I20).
const FrameBytesMax = frameHeadBytes + payloadMax

// Piece is a block of entries in its on-disk form. Pieces are read for other nodes' backfill and to detect a
// rollback.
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

// pieces reads the segment's blocks, starting with the one that contains the offset from. Of the blocks before it, it
// reads only the headers.
func (s segment) pieces(ctx context.Context, from int64, visit func(Piece) error) error {
	file, err := os.Open(s.path)
	if err != nil {
		return err
	}
	defer file.Close()
	for next, at := s.First, s.Base; next < s.Next; {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		b, length, err := readBlockHead(file, at)
		if err != nil {
			return damagedAt(next, "%w", err)
		}
		if b.first != next {
			return damagedAt(next, "block starts at metadata offset %d, want %d", b.first, next)
		}
		if b.next > from {
			p, err := readPiece(file, at, length)
			if err != nil {
				return damagedAt(next, "%w", err)
			}
			if err := visit(p); err != nil {
				return err
			}
		}
		next, at = b.next, at+length
	}
	return nil
}

// readBlockHead returns the header of the block whose frame starts at the position, and the length of the frame.
func readBlockHead(file *os.File, at int64) (b block, length int64, err error) {
	start := make([]byte, frameHeadBytes+blockHeadBytes)
	if _, err := file.ReadAt(start, at); err != nil {
		return block{}, 0, torn(err)
	}
	size := binary.BigEndian.Uint32(start[1:])
	if frameKind(start[0]) != frameBlock || size > payloadMax || size < blockHeadBytes {
		return block{}, 0, fmt.Errorf("got a frame of kind %d with %d bytes, want a block", start[0], size)
	}
	b, _, err = blockHead(start[frameHeadBytes:])
	return b, frameHeadBytes + int64(size), err
}

func readPiece(file *os.File, at, length int64) (Piece, error) {
	frame := make([]byte, length)
	if _, err := file.ReadAt(frame, at); err != nil {
		return Piece{}, torn(err)
	}
	return PieceOf(frame)
}
