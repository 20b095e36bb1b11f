package partlog_test

import (
	"testing"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// modTimeHookFS calls hook after each File.ModTime.
type modTimeHookFS struct {
	vfs.FS
	hook func()
}

func (f *modTimeHookFS) Open(name string, create bool) (vfs.File, error) {
	file, err := f.FS.Open(name, create)
	return modTimeHookFile{file, f}, err
}

type modTimeHookFile struct {
	vfs.File
	fs *modTimeHookFS
}

func (f modTimeHookFile) ModTime() (time.Time, error) {
	defer f.fs.hook()
	return f.File.ModTime()
}

// A record arrives just after Retain has found the active segment expired. The old record has no timestamp, so Retain
// reads the file's time, which lets the test append at that moment.
func TestRetentionKeepsARecordThatIsAppendedConcurrently(t *testing.T) {
	disk := newDisk()
	disk.SetClock(func() time.Time { return clock })
	fsys := &modTimeHookFS{FS: disk}
	l := mustOpen(t, options(fsys))
	mustAppend(t, l, batchOf(t, 1, 10, -1, nil), 0)
	now := clock.Add(2 * time.Hour)
	fsys.hook = func() { mustAppend(t, l, batchOf(t, 1, 10, now.UnixMilli(), nil), 0) }

	if _, err := l.Retain(partlog.RetentionPolicy{Bytes: -1, Age: time.Hour, UpTo: 1}, now); err != nil {
		t.Fatal(err)
	}
	if l.StartOffset() > 1 || l.EndOffset() != 2 {
		t.Errorf("the log has offsets [%d, %d), want it to contain offset 1", l.StartOffset(), l.EndOffset())
	}
}
