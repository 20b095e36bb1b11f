package stray

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// AgesFile is in the log directory. It holds the lineage of the last completed [Store.ResetAges].
	AgesFile   = "stray-ages"
	agesMagic  = "SBSA"
	agesFormat = 1
)

// ResetAges resets the age of all strays, unless it has done so for this lineage before. It is called when a restore is
// confirmed, so that operators have the full retention time to recover them. It can be repeated after a crash.
func (s *Store) ResetAges(lineage fsm.LineageID, now time.Time) error {
	path := filepath.Join(s.dataDir, AgesFile)
	want, err := disk.Seal(agesMagic, agesFormat, []byte(lineage.String()))
	if err != nil {
		return err
	}
	// An unreadable file counts as missing, because a second reset only keeps the strays longer.
	if have, err := disk.ReadFile(path, int64(len(want))); err == nil && bytes.Equal(have, want) {
		return nil
	}
	names, err := s.names()
	if err != nil {
		return err
	}
	// All changes precede the syncs, so that the file system can commit them together.
	touch := func(dir string) error { return s.do.chtimes(dir, now, now) }
	for _, step := range []func(string) error{touch, s.do.syncDir} {
		for _, n := range names {
			if err := step(s.path(n.String())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("reset the age of a stray replica: %w", err)
			}
		}
	}
	if err := s.resetTailAges(now); err != nil {
		return err
	}
	return s.do.writeFile(path, want, 0o600)
}
