package partlog

import (
	"errors"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

// completeName is the complete mark, an empty file. It says that the log keeps every record that its replica has
// confirmed, even through a power cut. The caller decides when that is so. Open removes the mark if it finds that
// durable records are lost, before it repairs the log. A second crash therefore cannot hide the loss.
const completeName = "complete"

// removingName is the name of the complete mark until its removal is durable. If the process is killed before that, the
// next Open finds this name and syncs the directory. A power cut could otherwise bring the mark back, after records
// that it does not cover.
const removingName = completeName + ".removing"

// Complete reports whether the log has the complete mark.
func (l *Log) Complete() bool { return l.complete.Load() }

// SetComplete durably creates or removes the complete mark. It flushes the log before it creates the mark. If the error
// is not ErrStorage, Complete has not changed.
func (l *Log) SetComplete(complete bool) error {
	l.disk.lock()
	defer l.disk.unlock()
	if err := l.writable(); err != nil || l.Complete() == complete {
		return err
	}
	if !complete {
		if err := l.removeCompleteMark(); disk.IsOutOfFiles(err) {
			return l.writeError("remove the complete mark of", err)
		} else if err != nil {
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
	if err := l.opts.FS.SyncDir(l.dir); err != nil && !disk.IsOutOfFiles(err) { // a lost mark only makes an election wait
		return l.fail("create the complete mark of", err)
	}
	return nil
}

// removeCompleteMark removes the mark if the log has one.
func (l *Log) removeCompleteMark() error {
	if !l.Complete() {
		return nil
	}
	if err := beginRemoval(l.opts.FS, l.dir); err != nil && !isNotExist(err) {
		return err
	}
	if err := finishRemoval(l.opts.FS, l.dir); err != nil {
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

// RemoveCompleteMark durably removes the complete mark of the log in dir, and reports whether it had one. The log must
// not be open. A nil fsys is OSFS.
func RemoveCompleteMark(fsys vfs.FS, dir string) (had bool, err error) {
	if fsys == nil {
		fsys = vfs.OSFS{}
	}
	if err = beginRemoval(fsys, dir); isNotExist(err) {
		_, err = fileSize(fsys, filepath.Join(dir, removingName))
	}
	if isNotExist(err) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	return true, finishRemoval(fsys, dir)
}

// beginRemoval renames the complete mark. If even that needs space that the disk lacks, it removes the mark.
func beginRemoval(fsys vfs.FS, dir string) error {
	name := filepath.Join(dir, completeName)
	if err := noSpace(fsys.Rename(name, filepath.Join(dir, removingName))); !errors.Is(err, ErrNoSpace) {
		return err
	}
	return fsys.Remove(name)
}

func finishRemoval(fsys vfs.FS, dir string) error {
	if err := fsys.SyncDir(dir); err != nil {
		return err
	}
	return removeFile(fsys, filepath.Join(dir, removingName))
}

// readCompleteMark sets l.complete, and returns the other names.
func (l *Log) readCompleteMark(names []string) []string {
	l.complete.Store(slices.Contains(names, completeName))
	return slices.DeleteFunc(names, func(name string) bool { return name == completeName })
}
