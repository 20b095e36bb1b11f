package archive

import (
	"fmt"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// retain deletes the lineage's files that exceed the count or age limit. The newest readable file is always kept, so a
// damaged newer file cannot push out the last good one.
func (a *Archive) retain(lineage fsm.LineageID, now time.Time) error {
	files, err := list(a.cfg.Dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f file) bool { return f.lineage != lineage })
	surplus := a.surplus(files, now)
	if len(surplus) == 0 {
		return nil
	}
	kept, ok := a.newestGood(files)
	if !ok {
		return fmt.Errorf("no archived snapshot of lineage %s is readable; nothing was removed", lineage)
	}
	for _, f := range surplus {
		if f.name == kept {
			continue
		}
		if err := removeIfThere(a.path(f.name)); err != nil {
			return fmt.Errorf("remove expired snapshot: %w", err)
		}
		a.updateStatus(func(s *Status) { s.Removed++ })
		a.cfg.Logger.Info("removed a snapshot from the archive", "path", f.String())
	}
	return disk.SyncDir(a.cfg.Dir)
}

// surplus returns the files that exceed the retention limits, oldest first.
func (a *Archive) surplus(files []file, now time.Time) (list []file) {
	for i, f := range files {
		tooMany := a.cfg.RetentionCount > 0 && len(files)-i > a.cfg.RetentionCount
		tooOld := a.cfg.RetentionAge > 0 && now.Sub(f.modified) > a.cfg.RetentionAge
		if tooMany || tooOld {
			list = append(list, f)
		}
	}
	return list
}

// newestGood returns the newest file that passes verification.
func (a *Archive) newestGood(files []file) (name, bool) {
	for _, f := range slices.Backward(files) {
		err := verify(a.path(f.name))
		if err == nil {
			return f.name, true
		}
		a.cfg.Logger.Error("archive file is unreadable", "path", f.String(), "error", err)
	}
	return name{}, false
}
