package partlog

import (
	"path/filepath"
	"slices"
)

// completeName is the complete mark, an empty file. It says that the log keeps every record that its replica has
// confirmed, even through a power cut (ADR 0147). The caller decides when that is so. Open removes the mark if it finds that
// durable records are lost, before it repairs the log. A second crash therefore cannot hide the loss.
const completeName = "complete"

// Complete reports whether the log has the complete mark.
func (l *Log) Complete() bool { return l.complete.Load() }

// SetComplete durably creates or removes the complete mark. It flushes the log before it creates the mark. If the error is
// not ErrStorage, nothing has changed.
func (l *Log) SetComplete(complete bool) error {
	l.disk.lock()
	defer l.disk.unlock()
	if err := l.writable(); err != nil || l.Complete() == complete {
		return err
	}
	if !complete {
		if err := l.removeCompleteMark(); err != nil {
			return l.fail("remove the complete mark of", err)
		}
		return nil
	}
	if err := l.flush(); err != nil {
		return err
	}
	if err := l.createEmpty(completeName); err != nil {
		return err
	}
	l.complete.Store(true)
	if err := l.opts.FS.SyncDir(l.dir); err != nil {
		return l.fail("create the complete mark of", err)
	}
	return nil
}

// removeCompleteMark removes the mark if the log has one.
func (l *Log) removeCompleteMark() error {
	if !l.Complete() {
		return nil
	}
	if err := l.removeDurably(completeName); err != nil {
		return err
	}
	l.complete.Store(false)
	return nil
}

// removeCompleteMarkAfterLoss removes the mark if recovery has found that records are lost.
func (l *Log) removeCompleteMarkAfterLoss() error {
	if l.recovered.LostTo == NoOffset {
		return nil
	}
	return l.removeCompleteMark()
}

// RemoveCompleteMark durably removes the complete mark of the log in dir, if it has one. The log must not be open. A nil
// fsys is OSFS.
func RemoveCompleteMark(fsys FS, dir string) error {
	if fsys == nil {
		fsys = OSFS{}
	}
	if err := fsys.Remove(filepath.Join(dir, completeName)); isNotExist(err) {
		return nil
	} else if err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// readCompleteMark sets l.complete, and returns the other names.
func (l *Log) readCompleteMark(names []string) []string {
	l.complete.Store(slices.Contains(names, completeName))
	return slices.DeleteFunc(names, func(name string) bool { return name == completeName })
}
