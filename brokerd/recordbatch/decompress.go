package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// spareBytes is the room in a buffer beyond the limit. It fits one zstd block, which distinguishes oversized input from
// corrupt input.
const spareBytes = 128 << 10

var errTrailing = errors.New("expected one complete frame, and no bytes after it")

// decompress returns the uncompressed records of a batch, or ErrExpansion if they exceed maxBytes.
//
// It accepts only what Java, librdkafka and the Go clients all read. The Go libraries alone accept more.
func (w *workspace) decompress(codec Codec, body []byte, maxBytes int) (plain []byte, err error) {
	if size := maxBytes + spareBytes; codec != CodecNone {
		if cap(w.plain) < size {
			w.plain = make([]byte, size)
		}
		plain = w.plain[:0:size]
	}
	switch codec { // each function appends to plain, within its capacity
	case CodecNone:
		plain = body
	case CodecGzip:
		plain, err = w.gunzip(plain, body)
	case CodecSnappy:
		plain, err = unsnappy(plain, body)
	case CodecLZ4:
		plain, err = w.unlz4(plain, body)
	case CodecZstd:
		plain, err = w.unzstd(plain, body)
	default:
		return nil, fmt.Errorf("%w: %d", ErrUnsupportedCodec, codec)
	}
	switch {
	case len(plain) > maxBytes, errors.Is(err, ErrExpansion), errors.Is(err, zstd.ErrDecoderSizeExceeded):
		return nil, fmt.Errorf("%w of %d bytes", ErrExpansion, maxBytes)
	case err != nil:
		return nil, fmt.Errorf("%w: decompress %s: %w", ErrInvalidRecord, codec, err)
	}
	return plain, nil
}

// gunzip reads one gzip member, because librdkafka silently skips any further one.
func (w *workspace) gunzip(plain, body []byte) ([]byte, error) {
	in := bytes.NewReader(body)
	defer in.Reset(nil) // the workspace must not keep the request alive
	if err := w.gzip.Reset(in); err != nil {
		return nil, err
	}
	if flags := body[3]; flags >= 1<<5 {
		return nil, fmt.Errorf("the flags %#x have reserved bits", flags)
	}
	w.gzip.Multistream(false)
	plain, err := readInto(plain, &w.gzip)
	if err == nil && in.Len() > 0 {
		return nil, errTrailing
	}
	return plain, err
}

// readInto reads r to its end, but not past the capacity of plain.
func readInto(plain []byte, r io.Reader) ([]byte, error) {
	for len(plain) < cap(plain) {
		n, err := r.Read(plain[len(plain):cap(plain)])
		if plain = plain[:len(plain)+n]; errors.Is(err, io.EOF) {
			return plain, nil
		} else if err != nil {
			return nil, err
		}
	}
	return nil, ErrExpansion
}

// zstdWindowBytesMax is the largest window that Java's consumer reads.
const zstdWindowBytesMax = 1 << 27

// mustNewZstdDecoder returns a decoder for DecodeAll, which is limited to the capacity of its output buffer. Streaming
// would allocate a window of whatever size the frame declares.
func mustNewZstdDecoder() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true),
		zstd.WithDecoderMaxWindow(zstdWindowBytesMax), zstd.WithDecoderConcurrency(1))
	if err != nil {
		panic(err) // the options are constant
	}
	return d
}

var emptyZstdFrame = []byte{0x28, 0xb5, 0x2f, 0xfd, 0x20, 0, 1, 0, 0}

func (w *workspace) unzstd(plain, body []byte) ([]byte, error) {
	plain, err := w.zstd.DecodeAll(body, plain)
	_, released := w.zstd.DecodeAll(emptyZstdFrame, nil) // the decoder keeps its last input and output alive
	return plain, errors.Join(err, released)
}

// xerialMagic starts the snappy framing that most clients use: the magic, two int32 versions, and then blocks with an
// int32 length prefix.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const (
	xerialHeaderBytes = 16
	// snappyExpansionMax is an upper bound on snappy's compression ratio. Its densest element turns 3 bytes into 64.
	snappyExpansionMax = 64
)

func unsnappy(plain, body []byte) ([]byte, error) {
	if !bytes.HasPrefix(body, xerialMagic) {
		return appendSnappyBlock(plain, body)
	}
	if len(body) < xerialHeaderBytes {
		return nil, io.ErrUnexpectedEOF
	}
	for rest := body[xerialHeaderBytes:]; len(rest) > 0; {
		if len(rest) < 4 {
			return nil, io.ErrUnexpectedEOF
		}
		length := binary.BigEndian.Uint32(rest)
		if uint64(length) > uint64(len(rest)-4) {
			return nil, io.ErrUnexpectedEOF
		}
		var err error
		if plain, err = appendSnappyBlock(plain, rest[4:4+length]); err != nil {
			return nil, err
		}
		rest = rest[4+length:]
	}
	return plain, nil
}

func appendSnappyBlock(plain, block []byte) ([]byte, error) {
	size, err := snappy.DecodedLen(block)
	switch {
	case err != nil:
		return nil, err
	case size > snappyExpansionMax*len(block):
		return nil, snappy.ErrCorrupt
	case size > cap(plain)-len(plain):
		return nil, ErrExpansion
	}
	end := len(plain) + size
	_, err = snappy.DecodeStrict(plain[len(plain):end], block) // Decode also accepts S2, which only Go reads
	return plain[:end], err
}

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
