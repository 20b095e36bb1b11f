package partlog

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// A frame is one write to the journal. Zeros pad it to a multiple of journalBlock.
//
//	frame   CRC-32C of the rest (4)  length (4)  salt (8)  position in the file (8)  end of the other half (8)  entries
//	entry   topic id (16)  partition (4)  mark (8)  segment (8)  position (8)  length (4)  record batches
const (
	frameHeaderBytes = 32
	entryHeaderBytes = 48
	// frameBytesMax bounds the memory for a frame, and the time until its first log is durable.
	frameBytesMax = 4 << 20
)

// journalEntry is a copy of a part of a segment.
type journalEntry struct {
	topicID   [16]byte
	partition int32
	// mark is the serial number of the log's journal mark.
	mark uint64
	// base identifies the segment, and position is the place in its file.
	base, position int64
	batches        []byte
}

// frameBuilder collects the entries of the next frame.
type frameBuilder struct {
	raw   []byte
	tails []logTail
}

func (b *frameBuilder) reset() {
	clear(b.tails)
	b.raw, b.tails = b.raw[:0], b.tails[:0]
}

// fits reports whether the frame has at most room bytes with one more entry.
func (b *frameBuilder) fits(bytes, room int64) bool {
	return int64(max(len(b.raw), frameHeaderBytes))+entryHeaderBytes+bytes <= room
}

// add appends an entry. It reads the batches from the segment, which has them in the page cache. After an error the frame
// is unchanged.
func (b *frameBuilder) add(t logTail) error {
	raw, be := b.raw, binary.BigEndian
	if len(raw) == 0 {
		raw = append(raw, make([]byte, frameHeaderBytes)...)
	}
	raw = be.AppendUint32(append(raw, t.log.opts.TopicID[:]...), uint32(t.log.opts.Partition))
	raw = be.AppendUint64(be.AppendUint64(raw, t.mark.serial), uint64(t.segment.base))
	raw = be.AppendUint32(be.AppendUint64(raw, uint64(t.from)), uint32(t.bytes()))
	at := len(raw)
	raw = slices.Grow(raw, int(t.bytes()))[:at+int(t.bytes())]
	if err := t.segment.withFile(func(file vfs.File) error { return readFull(file, raw[at:], t.from) }); err != nil {
		return err
	}
	b.raw, b.tails = raw, append(b.tails, t)
	return nil
}

// seal completes the header and the padding, for the next frame of h. The result is valid until reset.
func (b *frameBuilder) seal(h *journalHalf, otherEnd int64) []byte {
	be := binary.BigEndian
	be.PutUint32(b.raw[4:], uint32(len(b.raw)))
	be.PutUint64(b.raw[8:], h.salt)
	be.PutUint64(b.raw[16:], uint64(h.next))
	be.PutUint64(b.raw[24:], uint64(otherEnd))
	be.PutUint32(b.raw, crc32.Checksum(b.raw[4:], castagnoli))
	b.raw = append(b.raw, make([]byte, padded(int64(len(b.raw)))-int64(len(b.raw)))...)
	return b.raw
}

func padded(bytes int64) int64 { return (bytes + journalBlock - 1) / journalBlock * journalBlock }

// readFrame reads the frame at a position of a half into buf, without its padding. The result is empty if there is no valid
// frame.
func (f *journalFile) readFrame(h *journalHalf, position int64, buf []byte) ([]byte, error) {
	be := binary.BigEndian
	buf = slices.Grow(buf[:0], frameHeaderBytes)[:frameHeaderBytes]
	if err := readFull(f, buf, position); err != nil {
		return nil, err
	}
	length := int64(be.Uint32(buf[4:]))
	if be.Uint64(buf[8:]) != h.salt || int64(be.Uint64(buf[16:])) != position || length <= frameHeaderBytes || length > min(h.end-position, frameBytesMax) {
		return buf[:0], nil
	}
	buf = slices.Grow(buf, int(length))[:length]
	if err := readFull(f, buf[frameHeaderBytes:], position+frameHeaderBytes); err != nil {
		return nil, err
	}
	if be.Uint32(buf) != crc32.Checksum(buf[4:], castagnoli) {
		return buf[:0], nil
	}
	return buf, nil
}

// otherEndOf returns where the frames of the other half ended when a frame was written, or 0 if it had none.
func otherEndOf(frame []byte) int64 { return int64(binary.BigEndian.Uint64(frame[24:])) }

// decodeEntries returns the entries of a frame. They refer to its memory.
func decodeEntries(frame []byte) ([]journalEntry, error) {
	var entries []journalEntry
	be := binary.BigEndian
	for b := frame[frameHeaderBytes:]; len(b) > 0; {
		if len(b) < entryHeaderBytes {
			return nil, fmt.Errorf("%w: an entry has %d bytes, want at least %d", disk.ErrDamaged, len(b), entryHeaderBytes)
		}
		e := journalEntry{
			topicID: [16]byte(b), partition: int32(be.Uint32(b[16:])), mark: be.Uint64(b[20:]),
			base: int64(be.Uint64(b[28:])), position: int64(be.Uint64(b[36:])),
		}
		length := int64(be.Uint32(b[44:]))
		if b = b[entryHeaderBytes:]; e.partition < 0 || e.base < 0 || e.position < 0 || length < recordbatch.HeaderBytes || length > int64(len(b)) {
			return nil, fmt.Errorf("%w: invalid entry of %d bytes at %d in segment %d of partition %d", disk.ErrDamaged, length, e.position, e.base, e.partition)
		}
		e.batches, b = b[:length], b[length:]
		entries = append(entries, e)
	}
	return entries, nil
}
