package metadata

import (
	"errors"
	"os"
	"testing"
)

func TestAFullDiskInterruptsOnlyTheLog(t *testing.T) {
	for _, freed := range []bool{false, true} {
		dir, h := t.TempDir(), newHistory(t, 1)
		stored := h.img
		err := follow(t, dir, 0, func(f *Follower) error {
			if err := f.Snapshot(stored); err != nil {
				return err
			}
			full, err := os.OpenFile("/dev/full", os.O_RDWR, 0) // every write fails with ENOSPC
			if err != nil {
				return err
			}
			f.storeMu.Lock()
			err = f.store.close()
			f.store.file = full
			f.storeMu.Unlock()
			err = errors.Join(err, f.Entry(h.change(1)), f.Entry(h.change(2)))
			mustSame(t, f.AppliedImage(), h.img)
			if freed {
				f.Beat(nil)
				err = errors.Join(err, f.Entry(h.change(3)))
				stored = h.img
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		mustSame(t, left(t, dir), stored)
	}
}
