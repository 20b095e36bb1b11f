package history

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Every file starts with this magic and the format version.
const (
	magic   = "SKFHIST\n"
	version = 1
)

const (
	preambleBytes  = len(magic) + 4
	frameHeadBytes = 1 + 4 + 4
	// payloadMax limits a frame's payload (I20). It fits a block with the largest entry even if that does not compress.
	payloadMax = 2 << 20
)

type frameKind byte

const (
	frameImage    frameKind = 1 // a chunk of the base image
	frameImageEnd frameKind = 2 // end of the base image
	frameBlock    frameKind = 3 // a block of entries
	frameHead     frameKind = 4 // the segment header; always the first frame
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errTorn is returned for an incomplete frame, such as a crash leaves at the end of a file.
var errTorn = errors.New("truncated or corrupt frame")

func preamble() []byte { return binary.BigEndian.AppendUint32([]byte(magic), version) }

func checkPreamble(b []byte) error {
	if string(b[:len(magic)]) != magic {
		return fmt.Errorf("not a history file: it starts with %q, want %q", b[:len(magic)], magic)
	}
	if v := binary.BigEndian.Uint32(b[len(magic):]); v != version {
		return fmt.Errorf("unsupported history format %d; this version reads format %d", v, version)
	}
	return nil
}

// appendFrame appends a frame: kind (1 byte), length (4), checksum (4), payload. The checksum covers the other three.
func appendFrame(to []byte, kind frameKind, payload []byte) []byte {
	to = append(to, byte(kind))
	to = binary.BigEndian.AppendUint32(to, uint32(len(payload))) //nolint:gosec // at most payloadMax
	to = binary.BigEndian.AppendUint32(to, checksum(to[len(to)-5:], payload))
	return append(to, payload...)
}

func checksum(head, payload []byte) uint32 {
	return crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, payload)
}

// readFrame reads one frame. It returns io.EOF at the end of the file, and errTorn if the frame is short or its
// checksum is wrong.
func readFrame(r io.Reader) (frameKind, []byte, error) {
	var head [frameHeadBytes]byte
	if n, err := io.ReadFull(r, head[:]); err != nil {
		if n == 0 && errors.Is(err, io.EOF) {
			return 0, nil, io.EOF
		}
		return 0, nil, torn(err)
	}
	length := binary.BigEndian.Uint32(head[1:])
	if length > payloadMax {
		return 0, nil, fmt.Errorf("%w: length %d exceeds the limit of %d bytes", errTorn, length, payloadMax)
	}
	payload := make([]byte, length)
	if _, err := io.ReadFull(r, payload); err != nil {
		return 0, nil, torn(err)
	}
	if got, want := checksum(head[:5], payload), binary.BigEndian.Uint32(head[5:]); got != want {
		return 0, nil, fmt.Errorf("%w: checksum %08x, want %08x", errTorn, got, want)
	}
	return frameKind(head[0]), payload, nil
}

func torn(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errTorn
	}
	return err
}

// blockHeadBytes is the size of a block's uncompressed header: first offset, next offset and time.
const blockHeadBytes = 3 * 8

// entriesMax limits the decompressed size of a block, in bytes (I20).
const entriesMax = 4 << 20

// block is a sequence of entries that are compressed and written together.
type block struct {
	first, next int64
	timeMs      int64 // time of the last batch
	entries     []byte
}

// add appends e. next is the metadata offset after its last record.
func (b *block) add(e *controllerv1.EntryApplied, next, timeMs int64) error {
	if len(b.entries) == 0 {
		b.first = e.GetFirstMetadataOffset()
	}
	encoded, err := proto.Marshal(e)
	if err != nil {
		return fmt.Errorf("encode the entry at metadata offset %d: %w", e.GetFirstMetadataOffset(), err)
	}
	b.entries = append(binary.AppendUvarint(b.entries, uint64(len(encoded))), encoded...)
	b.next, b.timeMs = next, timeMs
	return nil
}

// payload encodes the block: the header, then the compressed entries.
func (b *block) payload(encoder *zstd.Encoder) []byte {
	p := make([]byte, 0, blockHeadBytes+len(b.entries)/2)
	for _, v := range []int64{b.first, b.next, b.timeMs} {
		p = binary.BigEndian.AppendUint64(p, uint64(v)) //nolint:gosec // a bit-for-bit conversion
	}
	return encoder.EncodeAll(b.entries, p)
}

// blockHead decodes a block's header and returns the entries still compressed.
func blockHead(payload []byte) (b block, compressed []byte, err error) {
	if len(payload) < blockHeadBytes {
		return block{}, nil, fmt.Errorf("block has %d bytes, want at least %d", len(payload), blockHeadBytes)
	}
	at := func(i int) int64 { return int64(binary.BigEndian.Uint64(payload[8*i:])) } //nolint:gosec // a bit-for-bit conversion
	b = block{first: at(0), next: at(1), timeMs: at(2)}
	if b.first < 0 || b.next <= b.first {
		return block{}, nil, fmt.Errorf("block has invalid metadata offset range %d to %d", b.first, b.next)
	}
	return b, payload[blockHeadBytes:], nil
}

func decodeBlock(payload []byte, decoder *zstd.Decoder) ([]*controllerv1.EntryApplied, error) {
	b, compressed, err := blockHead(payload)
	if err != nil {
		return nil, err
	}
	raw, err := decoder.DecodeAll(compressed, nil)
	if err != nil {
		return nil, fmt.Errorf("block at metadata offset %d: %w", b.first, err)
	}
	var entries []*controllerv1.EntryApplied
	for len(raw) > 0 {
		size, n := binary.Uvarint(raw)
		if n <= 0 || size > uint64(len(raw)-n) {
			return nil, fmt.Errorf("block at metadata offset %d: truncated entry", b.first)
		}
		e := &controllerv1.EntryApplied{}
		if err := proto.Unmarshal(raw[n:n+int(size)], e); err != nil { //nolint:gosec // at most len(raw)
			return nil, fmt.Errorf("block at metadata offset %d: %w", b.first, err)
		}
		entries, raw = append(entries, e), raw[n+int(size):] //nolint:gosec // at most len(raw)
	}
	if len(entries) == 0 || entries[0].GetFirstMetadataOffset() != b.first {
		return nil, fmt.Errorf("block at metadata offset %d: first entry is missing or has a different offset", b.first)
	}
	return entries, nil
}

// newDecoder returns a decoder with a memory limit, because blocks also arrive from the network.
func newDecoder() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(entriesMax))
}
