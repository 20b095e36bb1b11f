package partlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// DamagedJournalName is the name under which OpenJournal keeps a damaged journal.
	DamagedJournalName = JournalName + ".damaged"
	// lookAheadBytes is how far a replay searches for valid frames after an invalid one. Longer damage looks like the end.
	lookAheadBytes = 2 * frameBytesMax
)

// Replayed describes what OpenJournal has done.
type Replayed struct {
	// Logs and Bytes count the logs with entries, and the bytes that were written to them again.
	Logs, Bytes int64
	// Damage is set if the journal was damaged. It was replayed as far as possible, and renamed to DamagedJournalName.
	Damage error
	// Gaps lists the logs that have lost flushed records, so that their entries did not fit.
	Gaps []JournalGap
}

// JournalGap is a log that lacks records before an entry of the journal.
type JournalGap struct {
	// Dir is the log's directory, and Offset the first offset of the entry.
	Dir    string
	Offset int64
}

// OpenJournal replays the journal in opts.Dir, if there is one. Call it before any of its logs is opened, and pass the
// result to Open in Options.Journal. If the process crashes meanwhile, the next call repeats the replay.
//
// Damage is not an error; see Replayed. After an error, for example ErrNoSpace or ErrUnsupportedVersion, the journal is
// unchanged and its logs must not be opened.
func OpenJournal(opts JournalOptions) (*Journal, Replayed, error) {
	defaults := Options{FS: opts.FS, Files: opts.Files}.withDefaults()
	opts.FS, opts.Files = defaults.FS, defaults.Files
	setDefault(&opts.EntryBytesMax, defaultEntryBytesMax)
	j, name := &Journal{opts: opts, due: make(chan struct{}, 1)}, filepath.Join(opts.Dir, JournalName)
	file, err := opts.FS.Open(name, false)
	if isNotExist(err) {
		return j, Replayed{}, removeFile(opts.FS, name+tmpSuffix)
	} else if err != nil {
		return nil, Replayed{}, fmt.Errorf("replay %s: %w", name, err)
	}
	r := &replay{opts: opts, file: &journalFile{File: file}, logs: map[uint64]*replayedLog{}}
	halves, err := r.run()
	switch {
	case err != nil:
	case r.Damage != nil:
		err = opts.FS.Rename(name, filepath.Join(opts.Dir, DamagedJournalName))
	default:
		if j.missed, err = r.saveMissed(); err == nil {
			err = r.file.freeAll(halves)
		}
		if err == nil {
			j.replayedID = r.file.id
			j.use(r.file, halves)
			return j, r.Replayed, nil
		}
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, Replayed{}, fmt.Errorf("replay %s: %w", name, err)
	}
	return j, r.Replayed, nil
}

// freeAll frees both halves after a replay. Without space they stay full, and a later checkpoint tries again.
func (f *journalFile) freeAll(halves [2]*journalHalf) error {
	newest := halves[1].generation
	for i, h := range halves {
		if err := unlessNoSpace(f.free(h, newest+1+uint64(i))); err != nil {
			return err
		}
	}
	return nil
}

// replay is the state of OpenJournal.
type replay struct {
	Replayed
	opts JournalOptions
	file *journalFile
	// logs maps the serial number of a journal mark to its log.
	logs map[uint64]*replayedLog
	// missed has the serial numbers of the logs with a gap or without a directory, 8 bytes each.
	missed []byte
}

// replayedLog is a log that has entries.
type replayedLog struct {
	dir string
	// skipped is true if the entries are cancelled, or follow a gap.
	skipped  bool
	segments map[int64]*vfs.Handle
}

// run writes all entries to their segments, and syncs those (J6). It returns the halves, the older one first.
func (r *replay) run() (halves [2]*journalHalf, err error) {
	// A killed process may have left a header unsynced, or the name of a new file.
	if err := errors.Join(r.file.Sync(), r.opts.FS.SyncDir(r.opts.Dir)); err != nil {
		return halves, err
	}
	readable, err := r.readHeaders()
	for _, h := range readable {
		if err == nil {
			err = r.replayHalf(h, readable[0])
		}
	}
	var written []*vfs.Handle
	for _, l := range r.logs {
		written = slices.AppendSeq(written, maps.Values(l.segments))
	}
	if err == nil {
		err = inParallel(written, func(h *vfs.Handle) error { return h.With(vfs.File.Sync) })
	}
	for _, h := range written {
		err = errors.Join(err, h.Drop())
	}
	copy(halves[:], readable)
	return halves, err
}

// readHeaders returns the halves that have a valid header, the older one first.
func (r *replay) readHeaders() (readable []*journalHalf, err error) {
	if r.file.size, err = r.file.Size(); err != nil {
		return nil, err
	}
	if r.file.size < JournalBytesMin || r.file.size%(2*journalBlock) != 0 {
		r.damaged(fmt.Errorf("%w: the file has %d bytes, want a multiple of %d",
			disk.ErrDamaged, r.file.size, 2*journalBlock))
		return nil, nil
	}
	for _, h := range r.file.halves() {
		switch err := r.file.readHeader(h); {
		case errors.Is(err, disk.ErrDamaged):
			r.damaged(err)
		case err != nil:
			return nil, err
		default:
			readable = append(readable, h)
		}
	}
	slices.SortFunc(readable, func(a, b *journalHalf) int { return cmp.Compare(a.generation, b.generation) })
	return readable, nil
}

func (r *replay) damaged(err error) { r.Damage = cmp.Or(r.Damage, err) }

// replayHalf replays the valid frames of a half. Only one frame is written at a time. So a power cut can tear only the
// last one, and an invalid frame before a valid one is damage. That also holds if the valid one is in the newer half.
func (r *replay) replayHalf(h, oldest *journalHalf) (err error) {
	var frame []byte
	for at, end := h.firstFrame(), h.firstFrame(); at < min(h.end, end+lookAheadBytes); {
		if frame, err = r.file.readFrame(h, at, frame); err != nil {
			return err
		}
		if len(frame) == 0 {
			at += journalBlock
			continue
		}
		if at > end {
			r.damaged(fmt.Errorf("%w: bytes %d to %d are not a valid frame", disk.ErrDamaged, end, at))
		}
		if want := otherEndOf(frame); h != oldest && oldest.framesEnd < want {
			r.damaged(fmt.Errorf("%w: the frame that ends at byte %d is not valid", disk.ErrDamaged, want))
		}
		entries, err := decodeEntries(frame)
		r.damaged(err)
		for _, e := range entries {
			if err := r.apply(e); err != nil {
				return err
			}
		}
		at += padded(int64(len(frame)))
		end, h.framesEnd = at, at
	}
	return nil
}

// apply writes an entry to its segment, even if the segment seems to have those bytes. They may be only in the page
// cache, and after a failed write the kernel does not try again.
func (r *replay) apply(e journalEntry) error {
	l, err := r.logOf(e)
	if err != nil || l.skipped {
		return err
	}
	h := cmp.Or(l.segments[e.base], vfs.NewHandle(r.opts.FS, r.opts.Files, segmentFile(l.dir, e.base, logSuffix), false))
	err = h.With(func(file vfs.File) error {
		l.segments[e.base] = h
		size, err := file.Size()
		if l.skipped = size < e.position; err == nil && !l.skipped {
			_, err = file.WriteAt(e.batches, e.position)
			r.Bytes += int64(len(e.batches))
		}
		return noSpace(err)
	})
	if isNotExist(err) {
		l.skipped, err = true, nil
	}
	if err != nil || !l.skipped {
		return err
	}
	r.Gaps = append(r.Gaps, JournalGap{Dir: l.dir, Offset: int64(binary.BigEndian.Uint64(e.batches))})
	_, err = RemoveCompleteMark(r.opts.FS, l.dir)
	r.missed = binary.BigEndian.AppendUint64(r.missed, e.mark)
	return err
}

// logOf returns the log of an entry.
func (r *replay) logOf(e journalEntry) (*replayedLog, error) {
	if l := r.logs[e.mark]; l != nil {
		return l, nil
	}
	l := &replayedLog{dir: r.opts.LogDir(e.topicID, e.partition), segments: map[int64]*vfs.Handle{}}
	_, err := fileSize(r.opts.FS, filepath.Join(l.dir, journalMarkName(r.file.id, e.mark)))
	if l.skipped = isNotExist(err); err != nil && !l.skipped {
		return nil, err
	}
	if !l.skipped {
		r.Logs++
	} else if _, err := r.opts.FS.ReadDir(l.dir); isNotExist(err) {
		r.missed = binary.BigEndian.AppendUint64(r.missed, e.mark)
	} else if err != nil {
		return nil, err
	}
	r.logs[e.mark] = l
	return l, nil
}

// A replay drops the entries of a log whose directory is missing. Usually the replica was removed, and its journal mark
// with it. But an operator may have moved the log away, and bring it back later. It then lacks records, so the file
// missedName remembers the serial numbers of those entries.
const (
	missedName  = JournalName + ".missed"
	missedMagic = "SKJM"
	// missedBytesMax bounds the file to the latest 65,536 serial numbers.
	missedBytesMax = 512 << 10
)

// saveMissed durably adds r.missed to the file, and returns the names of all journal marks in it. A damaged file counts
// as empty. A full disk keeps the old file, because the start must go on to free space.
func (r *replay) saveMissed() (map[string]bool, error) {
	name := filepath.Join(r.opts.Dir, missedName)
	serials, err := readSmallFile(r.opts.FS, name, missedMagic)
	if err != nil && !isNotExist(err) && !errors.Is(err, disk.ErrDamaged) {
		return nil, err
	}
	serials = append(serials, r.missed...)
	serials = serials[max(0, len(serials)-missedBytesMax):]
	if len(r.missed) > 0 {
		if err := unlessNoSpace(writeSmallFile(r.opts.FS, name, missedMagic, serials, true)); err != nil {
			return nil, err
		}
	}
	marks := map[string]bool{}
	for ; len(serials) >= 8; serials = serials[8:] {
		marks[journalMarkName(r.file.id, binary.BigEndian.Uint64(serials))] = true
	}
	return marks, nil
}
