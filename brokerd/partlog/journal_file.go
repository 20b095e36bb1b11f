package partlog

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// The journal's file has two halves of the same size (docs/internals/formats/journal.md):
//
//	| header | header | frame | frame | ...        | header | header | frame | ...        |
//
// Each part begins at a multiple of journalBlock, so a torn write cannot damage an earlier one.
const (
	journalMagic       = "SKJN"
	journalBlock       = 4096
	journalHeaderBytes = 32
	// JournalBytesMin is the smallest size of a journal: each half has its two headers and one block for frames.
	JournalBytesMin = 2 * 3 * journalBlock
	// fillBytes is how much Create writes between two fsyncs, so that it delays the fsyncs of logs only briefly.
	fillBytes = 4 << 20
)

// journalFile is the open file of a journal.
type journalFile struct {
	vfs.File
	// id is random, and is part of each journal mark.
	id   uint64
	size int64
}

// journalHalf is one half of the file.
// Journal.writing guards it, except that a checkpoint reads logs of the older half.
type journalHalf struct {
	// start and end are positions in the file. next is the position of the next frame.
	start, end, next int64
	// framesEnd is the position after the last valid frame, or 0 in a half without frames.
	framesEnd int64
	// generation orders the halves.
	generation uint64
	// salt is random, and is part of each frame. So a new salt cancels all frames, and a producer cannot forge a frame
	// inside a record.
	salt uint64
	// tornCopy is the copy of the header that is written first, because the other one is valid.
	tornCopy int64
	// logs has the logs with entries.
	logs map[*Log]struct{}
}

func (f *journalFile) halves() [2]*journalHalf {
	middle := f.size / 2
	return [2]*journalHalf{{start: 0, end: middle, next: middle}, {start: middle, end: f.size, next: f.size}}
}

func (h *journalHalf) firstFrame() int64 { return h.start + 2*journalBlock }

func (h *journalHalf) empty() bool { return h.next == h.firstFrame() }

// room returns the size limit of the next frame.
func (h *journalHalf) room() int64 { return min(h.end-h.next, frameBytesMax) }

// free cancels the frames of a half. It writes the two copies of the header one after the other, so that one is always
// valid. After ErrNoSpace the half stays full.
func (f *journalFile) free(h *journalHalf, generation uint64) error {
	salt, be := randomID(), binary.BigEndian
	body := be.AppendUint64(be.AppendUint64(be.AppendUint64(be.AppendUint64(nil, f.id), uint64(f.size)), generation), salt)
	block := make([]byte, journalBlock)
	copy(block, sealEnvelope(journalMagic, body))
	h.next, h.framesEnd, h.logs = h.end, 0, nil
	for _, i := range [...]int64{h.tornCopy, 1 - h.tornCopy} {
		if _, err := f.WriteAt(block, h.start+i*journalBlock); err != nil {
			h.tornCopy = i
			return noSpace(err)
		}
		if err := f.Sync(); err != nil {
			return err
		}
	}
	h.next, h.generation, h.salt, h.logs = h.firstFrame(), generation, salt, map[*Log]struct{}{}
	return nil
}

// readHeader reads the header of a half, and the id of the file. If both copies are valid, it takes the newer one.
func (f *journalFile) readHeader(h *journalHalf) error {
	var invalid [2]error
	for i := range int64(2) {
		raw := make([]byte, disk.SealBytes+journalHeaderBytes)
		if err := readFull(f, raw, h.start+i*journalBlock); err != nil {
			return err
		}
		invalid[i] = f.decodeHeader(h, raw)
		if errors.Is(invalid[i], ErrUnsupportedVersion) {
			return invalid[i]
		} else if invalid[i] != nil {
			h.tornCopy = i
		}
	}
	if invalid[0] != nil && invalid[1] != nil {
		return fmt.Errorf("header at byte %d: %w", h.start, invalid[0])
	}
	return nil
}

func (f *journalFile) decodeHeader(h *journalHalf, raw []byte) error {
	_, body, err := openEnvelope(journalMagic, raw)
	if err != nil {
		return err
	}
	be := binary.BigEndian
	if size := int64(be.Uint64(body[8:])); size != f.size {
		return fmt.Errorf("%w: the file has %d bytes, want %d", disk.ErrDamaged, f.size, size)
	}
	if generation := be.Uint64(body[16:]); generation >= h.generation {
		f.id, h.generation, h.salt = be.Uint64(body), generation, be.Uint64(body[24:])
	}
	return nil
}

// Create gives the journal a file of about the given size, at least JournalBytesMin. It takes as long as writing that
// much. After an error, for example ErrNoSpace, the journal still has no file, and Create can be called again. Calls
// must not overlap with each other or with Close.
//
// The file is filled with zeros once. Later writes then change no metadata, which would cost a second disk write each.
func (j *Journal) Create(ctx context.Context, bytes int64) error {
	fsys, name := j.opts.FS, filepath.Join(j.opts.Dir, JournalName)
	if err := removeFile(fsys, name+tmpSuffix); err != nil { // Open would follow a symbolic link
		return fmt.Errorf("create %s: %w", name, noSpace(err))
	}
	file, err := fsys.Open(name+tmpSuffix, true)
	if err != nil {
		return fmt.Errorf("create %s: %w", name, noSpace(err))
	}
	f := &journalFile{File: file, id: randomID(), size: max(bytes, JournalBytesMin) / (2 * journalBlock) * (2 * journalBlock)}
	halves := f.halves()
	err = f.fill(ctx)
	for i, h := range halves {
		if err == nil {
			err = f.free(h, uint64(i))
		}
	}
	if err == nil {
		err = fsys.Rename(name+tmpSuffix, name)
	}
	if err == nil {
		err = fsys.SyncDir(j.opts.Dir)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("create %s: %w", name, noSpace(err)), f.Close(), removeFile(fsys, name+tmpSuffix))
	}
	j.use(f, halves)
	return nil
}

func (f *journalFile) fill(ctx context.Context) error {
	zeros := make([]byte, min(f.size, fillBytes))
	for at := int64(0); at < f.size; at += fillBytes {
		if _, err := f.WriteAt(zeros[:min(f.size-at, fillBytes)], at); err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// use starts to write to f. The older half comes first.
func (j *Journal) use(f *journalFile, halves [2]*journalHalf) {
	j.writing.lock()
	defer j.writing.unlock()
	j.active, j.other = halves[0], halves[1]
	j.file.Store(f)
}

// randomID returns a random number that is not 0.
func randomID() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // it never returns an error
	return binary.BigEndian.Uint64(b[:]) | 1
}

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

// add appends an entry. It reads the batches from the segment, which has them in the page cache. After an error the
// frame is unchanged.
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

// readFrame reads the frame at a position of a half into buf, without its padding. The result is empty if there is no
// valid frame.
func (f *journalFile) readFrame(h *journalHalf, position int64, buf []byte) ([]byte, error) {
	be := binary.BigEndian
	buf = slices.Grow(buf[:0], frameHeaderBytes)[:frameHeaderBytes]
	if err := readFull(f, buf, position); err != nil {
		return nil, err
	}
	length := int64(be.Uint32(buf[4:]))
	if be.Uint64(buf[8:]) != h.salt || int64(be.Uint64(buf[16:])) != position ||
		length <= frameHeaderBytes || length > min(h.end-position, frameBytesMax) {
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
		b = b[entryHeaderBytes:]
		if e.partition < 0 || e.base < 0 || e.position < 0 || length < recordbatch.HeaderBytes || length > int64(len(b)) {
			return nil, fmt.Errorf("%w: invalid entry of %d bytes at %d in segment %d of partition %d",
				disk.ErrDamaged, length, e.position, e.base, e.partition)
		}
		e.batches, b = b[:length], b[length:]
		entries = append(entries, e)
	}
	return entries, nil
}
