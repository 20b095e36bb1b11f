package partlog

import (
	"errors"
	"io"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// seekOffset returns a position at or shortly before the batch that contains offset.
func (s *segment) seekOffset(offset int64) (int64, error) {
	at, err := s.seekEntry(offset)
	return int64(at.position), err
}

// seekEntry is like seekOffset, but returns the index entry.
func (s *segment) seekEntry(offset int64) (indexEntry, error) {
	return s.seek(func(e indexEntry) bool { return int64(e.relative) <= offset-s.base })
}

// seekTime returns an offset before which all batches are older than ts.
func (s *segment) seekTime(ts int64) (int64, error) {
	at, err := s.seek(func(e indexEntry) bool { return e.newestBefore < ts })
	return s.base + int64(at.relative), err
}

// seek returns the last index entry that is early enough, or the start of the segment.
func (s *segment) seek(early func(indexEntry) bool) (indexEntry, error) {
	x, file, err := s.indexes()
	switch {
	case err != nil:
		return indexEntry{}, err
	case x != nil:
		return x.seek(early), nil
	}
	return file.seek(early)
}

// newestTimestamp returns the newest timestamp of the segment and the base
// offset of the first batch that has it.
func (s *segment) newestTimestamp() (timestamp, offset int64, err error) {
	if _, _, err := s.indexes(); err != nil {
		return 0, 0, err
	}
	return s.newest.Load(), s.newestOffset.Load(), nil
}

// indexes returns either the in-memory index or the verified index file. It rebuilds a missing or damaged index from
// the segment. Doing this on first use keeps Open fast for logs with many segments.
//
//	unchecked --- the file is valid -------------------------> on file
//	    |                                                       ^   |
//	    |                                             saveIndex |   | loadIndex, cutTo
//	    |                                                       |   v
//	    +-------- the file is missing, stale or damaged -----> in memory
//
// The active segment's index is always in memory. With the default interval, a segment of 1 GiB has up to 262,144
// entries, or 4 MiB. Sealed segments use the file, so that memory does not grow with the retained data.
func (s *segment) indexes() (*index, *indexFile, error) {
	if x, file := s.index.Load(), s.onFile.Load(); x != nil || file != nil {
		return x, file, nil
	}
	s.loading.lock()
	defer s.loading.unlock()
	if x, file := s.index.Load(), s.onFile.Load(); x != nil || file != nil {
		return x, file, nil
	}
	x, head, err := s.readIndexFile()
	if err == nil {
		s.newest.Store(head.newest)
		s.newestOffset.Store(head.newestOffset)
		s.transactional.Store(head.transactional)
		s.useFile(len(x.entries))
		return nil, s.onFile.Load(), nil
	}
	b, err := s.buildIndex()
	if err != nil {
		return nil, nil, err
	}
	s.setIndex(b)
	return s.index.Load(), nil, nil
}

// readIndexFile reads the index file and compares it with the log file.
func (s *segment) readIndexFile() (*index, indexHead, error) {
	x, head, err := readIndexFile(s.opts.FS, s.dir, s.base)
	if err == nil && (head.base != s.base || head.logBytes != s.size.Load()) {
		err = disk.ErrDamaged
	}
	return x, head, err
}

func (s *segment) useFile(entries int) {
	handle := vfs.NewHandle(s.opts.FS, s.opts.Files, segmentFile(s.dir, s.base, indexSuffix), false)
	s.onFile.Store(&indexFile{handle: handle, entries: entries})
}

// buildIndex scans the segment and indexes it up to the first corrupt batch. Earlier batches stay readable, and a read
// of later ones returns an error.
func (s *segment) buildIndex() (indexBuilder, error) {
	b := newIndexBuilder(s.base, s.opts.IndexIntervalBytes)
	err := s.scan(0, func(w *walker) error {
		for next := s.base; ; {
			h, err := w.headerAt(next)
			if errors.Is(err, io.EOF) || errors.Is(s.opts.suspect(next, err), ErrCorruptBatch) {
				return nil
			}
			if err == nil {
				next, err = h.NextOffset(), s.opts.checkInScan(w, h)
			}
			if err != nil {
				return err
			}
			b.add(h, w.position)
			w.skip(h)
		}
	})
	return b, err
}

// loadIndex loads the index into memory and closes the index file, so that the segment can be modified.
func (s *segment) loadIndex() error {
	if s.index.Load() != nil {
		return nil
	}
	x, head, err := s.readIndexFile()
	if err != nil {
		b, err := s.buildIndex()
		if err != nil {
			return err
		}
		s.setIndex(b)
		return s.closeIndexFile()
	}
	s.restoreIndex(x, head)
	return s.closeIndexFile()
}

// restoreIndex publishes an index that was read from the file, so that later batches extend it.
func (s *segment) restoreIndex(x *index, head indexHead) {
	b := newIndexBuilder(s.base, s.opts.IndexIntervalBytes)
	b.entries, b.newest, b.newestOffset, b.transactional = x.entries, head.newest, head.newestOffset, head.transactional
	if n := len(x.entries); n > 0 {
		b.indexedAt = int64(x.entries[n-1].position)
	}
	s.setIndex(b)
	s.savedBytes = head.logBytes
}

// currentIndex returns the in-memory index with its header. No append may run meanwhile.
func (s *segment) currentIndex() (*index, indexHead) {
	head := indexHead{s.base, s.size.Load(), s.newest.Load(), s.newestOffset.Load(), s.transactional.Load()}
	return s.index.Load(), head
}

// writeIndex writes the index file without an fsync.
func (s *segment) writeIndex(x *index, head indexHead) error {
	return writeSmallFile(s.opts.FS, segmentFile(s.dir, s.base, indexSuffix), indexMagic, x.encode(head), false)
}

// saveIndex writes the index and the aborted transactions. It frees their memory unless keep is true. Log.disk must be
// held.
//
// It does not sync them. If a crash damages one, its checksum fails and it is rebuilt.
//
// It publishes the file before it clears the in-memory index, so a concurrent reader always finds one of them.
func (s *segment) saveIndex(keep bool) error {
	x := s.index.Load()
	s.savedBytes = 0
	if err := s.saveAborts(keep); err != nil || x == nil {
		return err
	}
	if err := s.writeIndex(s.currentIndex()); err != nil {
		return err
	}
	if !keep {
		s.useFile(len(x.entries))
		s.builder.entries = nil
		s.index.Store(nil)
	}
	return nil
}

func (s *segment) closeIndexFile() error {
	if file := s.onFile.Swap(nil); file != nil {
		return file.handle.Drop()
	}
	return nil
}

// dropIndexFiles durably deletes the files that are derived from the segment.
func (s *segment) dropIndexFiles() error {
	s.savedBytes = 0
	removed := false
	for _, suffix := range indexSuffixes {
		err := s.opts.FS.Remove(segmentFile(s.dir, s.base, suffix))
		if err != nil && !isNotExist(err) {
			return err
		}
		removed = removed || err == nil
	}
	if !removed {
		return nil
	}
	return s.opts.FS.SyncDir(s.dir)
}
