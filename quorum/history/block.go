package history

import (
	"encoding/binary"
	"fmt"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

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
