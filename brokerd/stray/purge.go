package stray

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

// purgeSuffix marks a stray that is being deleted, so that a partly deleted log is never moved back.
const purgeSuffix = ".purge"

// Policy says which strays are purged.
type Policy struct {
	Now time.Time
	// Age is how long strays are kept. 0 or less means no limit.
	Age time.Duration
	// FreeBytesMin is the free space below which strays of any age are purged. 0 or less turns this off.
	FreeBytesMin int64
	// Free returns the free space of the data directory. If it is nil, statfs is used.
	Free func() (int64, error)
	// AwaitsCopy, if not nil, reports whether a replica still lacks a complete copy. The files of its damaged log then
	// stay, because the other replicas may be damaged elsewhere.
	AwaitsCopy func(fsm.PartitionID) (bool, error)
}

// Purge deletes the tails and the strays that p selects, oldest first.
// It also completes deletions that a crash interrupted.
func (s *Store) Purge(p Policy) error {
	if err := s.finishPurges(); err != nil {
		return err
	}
	if p.Free == nil {
		p.Free = s.free
	}
	return errors.Join(s.purgeTails(p), s.purgeReplicas(p))
}

func (s *Store) purgeReplicas(p Policy) error {
	list, err := s.List()
	if err != nil {
		return err
	}
	for _, st := range list {
		if held, err := s.isHeld(p, st.Name); err != nil {
			return err
		} else if held {
			continue
		}
		why, err := p.due(st)
		if err != nil {
			return err
		}
		if why == "" {
			continue
		}
		if err := s.Discard(st.Name, why); err != nil {
			return err
		}
	}
	return nil
}

// Discard is like Remove, and logs the records and the rule that deletes them.
func (s *Store) Discard(n Name, rule string) error {
	i, _ := s.infoOf(n)
	fields := DeletionFields(s.path(n.String()), i.topic.Name, n.ID, rule)
	err := s.Remove(n)
	if err == nil {
		s.logger.Info("stray replica deleted", fields...)
	}
	return err
}

// DeletionFields describes the closed log in dir for the line that reports its deletion. topic may be empty.
func DeletionFields(dir, topic string, id fsm.PartitionID, rule string) []any {
	name := logName(topic, id)
	log, err := partlog.Inspect(nil, dir)
	if err != nil {
		return []any{"partition", name, "offsets_unknown", err, "rule", rule, "path", dir}
	}
	return []any{"partition", name, "first_offset", log.StartOffset, "last_offset", log.EndOffset - 1, "rule", rule, "path", dir}
}

func logName(topic string, id fsm.PartitionID) string {
	return fmt.Sprintf("%s-%d", cmp.Or(topic, id.Topic.String()), id.Partition)
}

// Damaged reports whether a stray is the old log of a repair that the broker has not finished.
func (s *Store) Damaged(n Name) bool {
	_, err := os.Stat(filepath.Join(s.path(n.String()), partlog.DamagedName))
	return !isNotExist(err)
}

// isHeld reports whether a stray is a damaged log that awaits its new copy. Afterwards it becomes an ordinary stray for
// good, so that it does not hold its space when a full disk takes the replica out of the ISR.
func (s *Store) isHeld(p Policy, n Name) (bool, error) {
	if !s.Damaged(n) || p.AwaitsCopy == nil {
		return false, nil
	}
	if waits, err := p.AwaitsCopy(n.ID); waits || err != nil {
		return true, err
	}
	if err := s.renameMark(n, partlog.DamagedName, replacedName); !disk.IsFull(err) {
		return false, err
	}
	return false, nil
}

// replacedName is the name of a stray's damage mark after the repair. The log is still damaged if it is moved back.
const replacedName = partlog.DamagedName + ".replaced"

// renameMark durably renames a file of a stray, if it exists.
func (s *Store) renameMark(n Name, from, to string) error {
	dir := s.path(n.String())
	if _, err := os.Stat(filepath.Join(dir, from)); isNotExist(err) {
		return nil
	}
	return s.renameAndSync(filepath.Join(dir, from), filepath.Join(dir, to))
}

// due returns the reason to purge a stray, or "" to keep it.
func (p Policy) due(st Stray) (string, error) {
	if p.Age > 0 && p.Now.Sub(st.Counted) >= p.Age {
		return fmt.Sprint("log.stray.retention.ms=", p.Age.Milliseconds()), nil
	}
	if p.FreeBytesMin <= 0 {
		return "", nil
	}
	free, err := p.Free()
	if err != nil {
		return "", fmt.Errorf("purge strays: %w", err)
	}
	if free < p.FreeBytesMin {
		return fmt.Sprintf("%d bytes are free, want %d", free, p.FreeBytesMin), nil
	}
	return "", nil
}

// free returns the disk space that is available to this process.
func (s *Store) free() (int64, error) {
	free, _, err := disk.Space(s.dataDir)
	return free, err
}

// Remove deletes a stray permanently. It renames the directory first, so the deletion appears atomic, unless the disk
// is too full for that. It returns nil if the stray does not exist.
func (s *Store) Remove(n Name) error {
	path := s.path(n.String())
	err := s.do.rename(path, path+purgeSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if disk.IsFull(err) { // even a rename can need a block
		s.note(n, false)
		return s.deleteInPlace(path)
	}
	if err == nil {
		s.note(n, false)
		err = s.do.syncDir(filepath.Dir(path))
	}
	if err == nil {
		err = s.do.removeAll(path + purgeSuffix)
	}
	if err != nil {
		return fmt.Errorf("purge stray: %w", err)
	}
	return nil
}

func (s *Store) finishPurges() error {
	entries, err := os.ReadDir(filepath.Join(s.dataDir, Dir))
	if err != nil {
		return fmt.Errorf("list strays: %w", err)
	}
	for _, e := range entries {
		name, half := strings.CutSuffix(e.Name(), purgeSuffix)
		if _, err := ParseName(name); !half || err != nil {
			continue
		}
		if err := s.do.removeAll(s.path(e.Name())); err != nil {
			return fmt.Errorf("purge stray: %w", err)
		}
	}
	return nil
}
