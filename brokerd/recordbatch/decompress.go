package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

const (
	// firstBufferBytes is the initial output buffer size. The buffer grows only as data is decompressed.
	firstBufferBytes = 64 << 10
	// plainBytesMax caps the maxBytes argument.
	plainBytesMax = 1 << 30
	// snappyExpansionMax is an upper bound on snappy's compression ratio. Its densest element turns 3 bytes into 64.
	snappyExpansionMax = 64
	// smallPlainBytes is the decompressed size up to which batches are processed in parallel.
	smallPlainBytes = 2 << 20
)

// smallSlots and largeSlot are semaphores for the decompressed batches in this process.
var smallSlots, largeSlot = make(chan struct{}, runtime.GOMAXPROCS(0)), make(chan struct{}, 1)

// withPlain passes the uncompressed records to use, which must not block or decompress another batch.
//
// A request of 4 KiB can expand to maxBytes, so the request budget does not bound this memory (I20). Instead, only one
// large batch is decompressed at a time, and small batches do not wait for it.
func withPlain(codec Codec, body []byte, maxBytes int, use func(plain []byte) error) error {
	attempt := func(slots chan struct{}, limit int) error {
		if codec != CodecNone {
			slots <- struct{}{}
			defer func() { <-slots }()
		}
		plain, err := decompress(codec, body, limit)
		if err != nil {
			return err
		}
		return use(plain)
	}
	err := attempt(smallSlots, min(maxBytes, smallPlainBytes))
	if maxBytes > smallPlainBytes && errors.Is(err, ErrExpansion) {
		return attempt(largeSlot, maxBytes)
	}
	return err
}

// decompress returns the uncompressed records of a batch, or ErrExpansion if they exceed maxBytes. It trusts a length
// in the input only if the input is large enough to expand to it, so a tiny request cannot cause a huge allocation.
func decompress(codec Codec, body []byte, maxBytes int) ([]byte, error) {
	maxBytes = min(max(maxBytes, 0), plainBytesMax)
	var plain []byte
	var err error
	switch codec {
	case CodecNone:
		plain, err = body, nil
	case CodecGzip:
		plain, err = gunzip(body, maxBytes)
	case CodecSnappy:
		plain, err = unsnappy(body, maxBytes)
	case CodecLZ4:
		plain, err = unlz4(body, maxBytes)
	case CodecZstd:
		plain, err = unzstd(body, maxBytes)
	default:
		return nil, fmt.Errorf("%w: %d", ErrUnsupportedCodec, codec)
	}
	switch {
	case errors.Is(err, ErrExpansion):
		return nil, err
	case err != nil:
		return nil, fmt.Errorf("%w: decompress %s: %w", ErrInvalidRecord, codec, err)
	case len(plain) > maxBytes:
		return nil, expansionError(maxBytes)
	}
	return plain, nil
}

func expansionError(maxBytes int) error {
	return fmt.Errorf("%w of %d bytes", ErrExpansion, maxBytes)
}

// readCapped reads r to its end, but not past maxBytes.
func readCapped(r io.Reader, maxBytes int) ([]byte, error) {
	var out bytes.Buffer
	out.Grow(min(maxBytes, firstBufferBytes) + bytes.MinRead)
	if _, err := out.ReadFrom(io.LimitReader(r, int64(maxBytes)+1)); err != nil {
		return nil, err
	}
	if out.Len() > maxBytes {
		return nil, expansionError(maxBytes)
	}
	return out.Bytes(), nil
}

var gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}

func gunzip(body []byte, maxBytes int) ([]byte, error) {
	r := gzipReaders.Get().(*gzip.Reader)
	defer gzipReaders.Put(r)
	if err := r.Reset(bytes.NewReader(body)); err != nil {
		return nil, err
	}
	return readCapped(r, maxBytes)
}

var lz4Readers = sync.Pool{New: func() any { return lz4.NewReader(nil) }}

func unlz4(body []byte, maxBytes int) ([]byte, error) {
	r := lz4Readers.Get().(*lz4.Reader)
	defer lz4Readers.Put(r)
	r.Reset(bytes.NewReader(body))
	return readCapped(r, maxBytes)
}

// zstdBlockBytes is the maximum output of one zstd block, and zstdBlockBytesMin is its minimum encoded size.
const (
	zstdBlockBytes    = 128 << 10
	zstdBlockBytesMin = 4
)

// zstdDecoder is shared and used only through DecodeAll, which is limited to the capacity of its output buffer.
// Streaming would allocate a window of whatever size the frame declares.
var zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderLowmem(true))
})

// unzstd retries with a larger buffer as long as the output fills it. The buffer may exceed maxBytes by one block,
// which distinguishes oversized input from corrupt input.
func unzstd(body []byte, maxBytes int) ([]byte, error) {
	decoder, err := zstdDecoder()
	if err != nil {
		return nil, err
	}
	most := maxBytes + zstdBlockBytes
	size := min(most, max(firstBufferBytes, 4*len(body))+zstdBlockBytes)
	var frame zstd.Header
	if err := frame.Decode(body); err == nil && frame.HasFCS {
		if frame.FrameContentSize > uint64(maxBytes) {
			return nil, expansionError(maxBytes)
		}
		if frame.FrameContentSize > uint64(len(body)/zstdBlockBytesMin+1)*zstdBlockBytes {
			return nil, zstd.ErrFrameSizeMismatch
		}
		size = int(frame.FrameContentSize)
	}
	for {
		plain, err := decoder.DecodeAll(body, make([]byte, 0, size))
		switch {
		case err == nil:
			return plain, nil
		case len(plain) > maxBytes || size >= most && errors.Is(err, zstd.ErrDecoderSizeExceeded):
			return nil, expansionError(maxBytes)
		case size >= most || len(plain)+zstdBlockBytes < size && !errors.Is(err, zstd.ErrDecoderSizeExceeded):
			return nil, err
		}
		size = min(most, 4*max(size, zstdBlockBytes))
	}
}

// xerialMagic starts the snappy framing that most clients use: the magic, two int32 versions, and then blocks with an
// int32 length prefix.
var xerialMagic = []byte{0x82, 'S', 'N', 'A', 'P', 'P', 'Y', 0}

const xerialHeaderBytes = 16

func unsnappy(body []byte, maxBytes int) ([]byte, error) {
	if !bytes.HasPrefix(body, xerialMagic) {
		return appendSnappyBlock(nil, body, maxBytes)
	}
	if len(body) < xerialHeaderBytes {
		return nil, io.ErrUnexpectedEOF
	}
	var plain []byte
	for rest := body[xerialHeaderBytes:]; len(rest) > 0; {
		if len(rest) < 4 {
			return nil, io.ErrUnexpectedEOF
		}
		length := binary.BigEndian.Uint32(rest)
		if uint64(length) > uint64(len(rest)-4) {
			return nil, io.ErrUnexpectedEOF
		}
		var err error
		if plain, err = appendSnappyBlock(plain, rest[4:4+length], maxBytes); err != nil {
			return nil, err
		}
		rest = rest[4+length:]
	}
	return plain, nil
}

func appendSnappyBlock(plain, block []byte, maxBytes int) ([]byte, error) {
	size, err := snappy.DecodedLen(block)
	switch {
	case err != nil:
		return nil, err
	case size > maxBytes-len(plain):
		return nil, expansionError(maxBytes)
	case size > snappyExpansionMax*len(block):
		return nil, snappy.ErrCorrupt
	}
	out, err := snappy.Decode(nil, block)
	if err != nil {
		return nil, err
	}
	if plain == nil {
		return out, nil
	}
	return append(plain, out...), nil
}
