package partlog

import (
	"errors"
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// sendfile(2) does not copy. The socket refers to the file's pages until the peer has received them, and on loopback
// until it has read them. Closing the socket or killing the process does not end that. But ftruncate(2) fills the rest
// of a page with zeros, and the next append writes there.
//
// So bytes that were part of a Region never change (I33, docs/internals/design/partition-log.md#sendfile). Each segment
// file has a mark for the end of such bytes. A truncation below the mark replaces the file with a copy, and shortens
// the copy. Regions end below the high watermark, so only an unclean election or damage needs that. All other changes
// append to a file or delete it, and both leave those bytes as they are.

// maybeMarkSent raises the mark of a file to end, and reports whether the mark covers end now. It does nothing if the
// log has changed since generation, because file may then belong to another segment.
func (l *Log) maybeMarkSent(s *segment, file vfs.SendableFile, end int64, generation uint64) bool {
	l.writer.lock()
	defer l.writer.unlock()
	if l.generation.Load() != generation || l.closed.Load() {
		return false
	}
	mark, err := file.Sent()
	if err == nil && mark < end {
		mark, err = end, file.MarkSent(end)
	}
	if errors.Is(err, errors.ErrUnsupported) {
		l.unmarkable.Store(true)
	}
	if err != nil {
		return false
	}
	s.sent.Store(mark)
	return true
}

// unshare prepares the truncation of segment number i at position. If sockets may refer to later bytes, it replaces the
// file with a copy. It returns the current view. After ErrNoSpace the log is unchanged.
// l.disk and l.writer must be held.
//
// Both files have the same content, so a crash may keep either. The clean mark goes first. After a crash between the
// rename and its sync, the next process must not assume that the directory is synced.
func (l *Log) unshare(v *view, i int, position int64) (*view, error) {
	old := v.segments[i]
	copied, err := old.maybeCopy(position)
	if err != nil {
		return nil, l.failUnlessNoSpace("truncate", err)
	}
	if !copied {
		return v, nil
	}
	next := &view{segments: slices.Clone(v.segments), start: v.start, epochs: v.epochs}
	return next, l.runTruncation(func() (err error) {
		if err := l.writeMeta(l.currentMeta(false), v.epochs); err != nil {
			return err
		}
		if next.segments[i], err = l.adoptCopy(old); err != nil {
			return err
		}
		l.view.Store(next)
		return errors.Join(old.close(), l.opts.FS.SyncDir(l.dir))
	})
}

// unshare is like Log.unshare for the last segment, which recovery shortens to its size. The mark is higher only if a
// batch was sent and is damaged now.
func (r *recovery) unshare() error {
	l, last := r.log, &r.segments[len(r.segments)-1]
	old := *last
	if copied, err := old.maybeCopy(old.size.Load()); !copied {
		return err
	}
	s, err := l.adoptCopy(old)
	if err != nil {
		return err
	}
	*last = s
	return errors.Join(old.close(), l.opts.FS.SyncDir(l.dir))
}

// maybeCopy writes a durable copy of the segment to a temporary file if the mark is above position, and reports whether
// it did. A mark that cannot be read counts as above.
func (s *segment) maybeCopy(position int64) (copied bool, err error) {
	name := segmentFile(s.dir, s.base, logSuffix+tmpSuffix)
	err = s.withFile(func(file vfs.File) error {
		from, ok := file.(vfs.SendableFile)
		if !ok {
			return nil
		}
		if mark, err := from.Sent(); err == nil && mark <= position {
			return nil
		}
		if err := copyFile(s.opts.FS, name, from, s.size.Load()); err != nil {
			return errors.Join(fmt.Errorf("copy the %d bytes of segment %d, which consumers may still be receiving: %w",
				s.size.Load(), s.base, noSpace(err)), removeFile(s.opts.FS, name))
		}
		copied = true
		return nil
	})
	return copied, err
}

// copyFile writes the first size bytes of from to a new file, and syncs it.
func copyFile(fsys vfs.FS, name string, from vfs.File, size int64) (err error) {
	to, err := fsys.Open(name, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	// The caller retries. Each attempt must not fill the disk for the other logs.
	if f, ok := to.(vfs.SpaceChecker); ok {
		if err := f.CheckSpace(size); err != nil {
			return err
		}
	}
	buf := make([]byte, min(size, rewriteBytes))
	for at := int64(0); at < size; at += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), size-at)]
		if err := readFull(from, buf, at); err != nil {
			return err
		}
		if _, err := to.WriteAt(buf, at); err != nil {
			return err
		}
	}
	return to.Sync()
}

// adoptCopy renames the copy of a segment over its file, and returns the segment for the new file. The caller must
// close the old segment and sync the directory.
func (l *Log) adoptCopy(old *segment) (*segment, error) {
	name := segmentFile(l.dir, old.base, logSuffix)
	if err := l.opts.FS.Rename(name+tmpSuffix, name); err != nil {
		return nil, err
	}
	s := newSegment(l, old.base, false)
	s.synced, s.openedMs = old.size.Load(), old.openedMs
	s.size.Store(s.synced)
	if old.index.Load() != nil {
		s.setIndex(old.builder)
	}
	if x := old.aborts.Load(); x != nil && x.file == nil {
		s.aborts.Store(x)
	}
	return s, nil
}
