package fsm

import (
	"fmt"
)

// SnapshotVerifier is an io.Writer that verifies a snapshot while it is being copied. It checks the header, checksums,
// record order, counts and digest. It builds no image and holds at most one frame of 2 MiB, so unlike ReadSnapshot it
// does not check invariants such as I7 and I8.
//
// A successful Write does not show that the snapshot is complete. Only Close detects a missing end, so call it before
// relying on the copy.
type SnapshotVerifier struct {
	stream *snapshotStream
	buf    []byte
	head   *frameHead
	opened bool
	err    error
}

// NewSnapshotVerifier returns a verifier for one snapshot.
func NewSnapshotVerifier() *SnapshotVerifier {
	return &SnapshotVerifier{stream: newSnapshotStream(nil)}
}

// Write verifies the next bytes. After an error, every call returns that error.
func (v *SnapshotVerifier) Write(p []byte) (int, error) {
	written := 0
	for len(p) > 0 && v.err == nil {
		n := min(len(p), v.wanted()-len(v.buf))
		v.buf = append(v.buf, p[:n]...)
		p, written = p[n:], written+n
		v.err = v.advance()
	}
	if v.err != nil {
		return written, fmt.Errorf("verify snapshot: %w", v.err)
	}
	return written, nil
}

// wanted returns the length of the next piece: the preamble, a frame header or a payload.
func (v *SnapshotVerifier) wanted() int {
	switch {
	case !v.opened:
		return preambleBytes
	case v.head == nil:
		return frameHeadBytes
	default:
		return int(v.head.length)
	}
}

// advance processes the buffered piece if it is complete. It loops because a payload can be empty.
func (v *SnapshotVerifier) advance() error {
	for len(v.buf) == v.wanted() {
		piece := v.buf
		v.buf = v.buf[:0]
		switch {
		case !v.opened:
			if err := checkPreamble(piece); err != nil {
				return err
			}
			v.opened = true
		case v.head == nil:
			h, err := parseFrameHead(piece)
			if err != nil {
				return err
			}
			v.head = &h
		default:
			h := *v.head
			v.head = nil
			if err := h.verify(piece); err != nil {
				return err
			}
			if err := v.stream.frame(h.kind, piece); err != nil {
				return err
			}
		}
	}
	return nil
}

// Close returns nil if the bytes written were a complete and valid snapshot. It may be called more than once.
func (v *SnapshotVerifier) Close() error {
	switch {
	case v.err != nil:
		return fmt.Errorf("verify snapshot: %w", v.err)
	case !v.stream.done || len(v.buf) != 0 || v.head != nil:
		return fmt.Errorf("verify snapshot: %w", ErrSnapshotTruncated)
	default:
		return nil
	}
}

// Digest returns the digest of the snapshot's image; it is zero until Close returns nil.
func (v *SnapshotVerifier) Digest() Digest {
	return v.stream.digest
}
