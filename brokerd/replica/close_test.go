package replica

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

// slowDisk blocks every sync until released is closed.
type slowDisk struct {
	*badDisk
	slow     atomic.Bool
	released chan struct{}
	// waiting counts the blocked syncs.
	waiting atomic.Int32
}

func (d *slowDisk) Open(name string, create bool) (vfs.File, error) {
	f, err := d.badDisk.Open(name, create)
	return slowFile{f, d}, err
}

type slowFile struct {
	vfs.File
	disk *slowDisk
}

func (f slowFile) Sync() error {
	if f.disk.slow.Load() {
		f.disk.waiting.Add(1)
		<-f.disk.released
	}
	return f.File.Sync()
}

// At most closersMax logs are closed at a time (I20), and one failure does not affect the others.
func TestLogsAreClosedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &slowDisk{badDisk: &badDisk{}, released: make(chan struct{})}
		root := t.TempDir()
		var held []*Partition
		for i := range int32(2*closersMax + 5) {
			id := testPartition
			id.Partition = i
			dir := filepath.Join(root, fmt.Sprint(i))
			log, err := partlog.Open(dir, partlog.Options{TopicID: id.Topic, Partition: i, FS: disk})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := log.Append(records(t, 0, -1, 3), 1, partlog.AppendOptions{}); err != nil {
				t.Fatal(err)
			}
			held = append(held, newPartition(id, "t", log, 0))
		}
		bad := filepath.Join(root, "1")
		disk.breakBelow(bad)
		disk.slow.Store(true)
		ended := make(chan error, 1)
		go func() { ended <- closeAll(held) }()
		synctest.Wait()
		if n := disk.waiting.Load(); n != closersMax {
			t.Errorf("%d logs wait for the disk at a time, want %d", n, closersMax)
		}
		close(disk.released)
		if err := <-ended; !errors.Is(err, errDisk) || strings.Count(err.Error(), "close log of") != 1 {
			t.Errorf("one log cannot be closed, and the error is: %v", err)
		}
		for i := range held {
			dir := filepath.Join(root, fmt.Sprint(i))
			s, err := partlog.Inspect(vfs.OSFS{}, dir)
			if err != nil || s.Clean == (dir == bad) || s.EndOffset != 3 && dir != bad {
				t.Errorf("%s: %+v, %v", dir, s, err)
			}
		}
	})
}
