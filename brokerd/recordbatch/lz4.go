package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/pierrec/lz4/v4"
)

// An LZ4 frame, with sizes in bytes. The parts in brackets depend on the flags.
//
//	magic 4 | flags 1 | block size 1 | [content size 8] | header checksum 1 | blocks | zero 4 | [content checksum 4]
//	block:  length 4 | data | [block checksum 4]
const (
	lz4Magic       = "\x04\x22\x4d\x18"
	lz4HeaderBytes = 7

	lz4ContentChecksum, lz4ContentSize, lz4BlockChecksum, lz4Independent = 1 << 2, 1 << 3, 1 << 4, 1 << 5
	// lz4Stored marks the length of a block that is not compressed.
	lz4Stored = 1 << 31
)

func (w *workspace) unlz4(plain, body []byte) ([]byte, error) {
	if err := checkLZ4Frame(body); err != nil {
		return nil, err
	}
	if w.lz4 == nil {
		w.lz4 = lz4.NewReader(nil)
	}
	w.lz4.Reset(bytes.NewReader(body))
	defer w.lz4.Reset(nil)
	return readInto(plain, w.lz4)
}

// checkLZ4Frame checks what Kafka's Lz4BlockInputStream requires, and package lz4 does not.
func checkLZ4Frame(body []byte) error {
	if len(body) < lz4HeaderBytes || string(body[:4]) != lz4Magic || body[4]&lz4Independent == 0 {
		return errors.New("expected a frame with independent blocks")
	}
	optional := func(flag byte, size int) int { return int(min(body[4]&flag, 1)) * size }
	blockBytesMax := 1 << (8 + 2*(body[5]>>4&7))
	for at := lz4HeaderBytes + optional(lz4ContentSize, 8); at+4 <= len(body); {
		word := binary.LittleEndian.Uint32(body[at:])
		length := int(word &^ lz4Stored)
		switch at += 4; {
		case word == 0 && at+optional(lz4ContentChecksum, 4) == len(body):
			return nil
		case length == 0 || length > len(body)-at:
			return errTrailing
		case word&lz4Stored == 0 && !lz4BlockEndsWell(body[at:at+length], blockBytesMax):
			return errors.New("a block does not end with enough literals")
		}
		at += length + optional(lz4BlockChecksum, 4)
	}
	return io.ErrUnexpectedEOF
}

// lz4BlockEndsWell reports whether a block meets the "end of block conditions" of the format, which the C library
// enforces: 5 literals follow the last match, and that match starts at least 12 bytes before the end of the buffer.
func lz4BlockEndsWell(block []byte, bufferBytes int) bool {
	at, written, lastMatch := 0, 0, 0
	length := func(nibble byte) int {
		n := int(nibble)
		for more := n == 15; more && at < len(block); at++ {
			n, more = n+int(block[at]), block[at] == 255
		}
		return n
	}
	for at < len(block) {
		token := block[at]
		at++
		literals := length(token >> 4)
		if at += literals; at == len(block) {
			return written == 0 && literals > 0 || literals >= 5 && lastMatch <= bufferBytes-12
		}
		at += 2 // the distance of the match
		lastMatch = written + literals
		written = lastMatch + 4 + length(token&15)
	}
	return false
}
