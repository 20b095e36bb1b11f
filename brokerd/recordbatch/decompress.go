package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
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

// mustNewZstdDecoder returns a decoder for DecodeAll, which is limited to the capacity of its output buffer. Streaming would
// allocate a window of whatever size the frame declares.
func mustNewZstdDecoder() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(zstdWindowBytesMax), zstd.WithDecoderConcurrency(1))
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
