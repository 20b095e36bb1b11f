package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

const (
	// sizeBytes is the length of a frame's size prefix.
	sizeBytes = 4
	// FirstChunkBytes is the most memory that is allocated for a frame before its bytes arrive. Most requests fit in
	// it.
	FirstChunkBytes = 64 << 10
	// growth is the factor by which a frame's buffer grows when it is full. A larger factor means less copying.
	growth = 8
)

// FrameSizeError is returned when a frame's size prefix is negative or too large.
type FrameSizeError struct {
	// Size is the value of the size prefix.
	Size int
	// Limit is the largest allowed size.
	Limit int
}

// Error implements error.
func (e *FrameSizeError) Error() string {
	return fmt.Sprintf("invalid frame size %d, the limit is %d bytes", e.Size, e.Limit)
}

// ReadSize reads a frame's size prefix. It returns a *FrameSizeError if the size is negative or above limit, and io.EOF
// if the peer closed the connection between frames.
func ReadSize(r io.Reader, limit int) (int, error) {
	var b [sizeBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return 0, err
	}
	size := int(int32(binary.BigEndian.Uint32(b[:])))
	return size, CheckSize(size, limit)
}

// CheckSize returns a *FrameSizeError when size is negative or above limit.
func CheckSize(size, limit int) error {
	if size < 0 || size > limit {
		return &FrameSizeError{Size: size, Limit: limit}
	}
	return nil
}

// ReadRest reads from r and appends to buf until buf has size bytes. The buffer grows only as data arrives.
func ReadRest(r io.Reader, buf []byte, size int) ([]byte, error) {
	for len(buf) < size {
		filled := len(buf)
		end := min(size, max(FirstChunkBytes, cap(buf), growth*filled))
		buf = extend(buf, end)
		if _, err := io.ReadFull(r, buf[filled:]); err != nil {
			return nil, unexpectedEOF(err)
		}
	}
	return buf, nil
}

// ReadFrame reads one frame of at most limit bytes, and returns it without the size prefix.
func ReadFrame(r io.Reader, limit int) ([]byte, error) {
	size, err := ReadSize(r, limit)
	if err != nil {
		return nil, err
	}
	return ReadRest(r, nil, size)
}

// extend returns buf with length n, and reallocates it if necessary.
func extend(buf []byte, n int) []byte {
	if n <= cap(buf) {
		return buf[:n]
	}
	longer := make([]byte, n)
	copy(longer, buf)
	return longer
}

// unexpectedEOF converts io.EOF in the middle of a frame to io.ErrUnexpectedEOF.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
