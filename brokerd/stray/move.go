package stray

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// Put moves a replica to stray/ and returns its new name, or "" if the replica does not exist. Its log must be closed.
//
// The info file is written before the rename, so a crash in between leaves only an unused file. If the write fails, for
// example on a full disk, the replica is still moved.
func (s *Store) Put(id fsm.PartitionID, t Removal) (string, error) {
	name := Name{ID: id, Lineage: t.Lineage.Number, Offset: t.Offset}
	from := s.PartitionDir(id)
	if _, err := os.Stat(from); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return "", nil
		}
		return "", fmt.Errorf("move %s to stray/: %w", from, err)
	}
	i := info{name: name, lineage: t.Lineage.UUID, since: t.At, topic: t.Topic}
	if err := s.writeInfo(from, i); err != nil {
		s.logger.Warn("could not save the topic info of a stray replica", "stray", name, "topic", t.Topic.Name, "error", err)
	}
	if err := s.do.chtimes(from, t.At, t.At); err != nil {
		return "", fmt.Errorf("move %s to stray/: %w", from, err)
	}
	err := s.renameAndSync(from, s.path(name.String()))
	s.note(name, true) // after an error too, because only the sync may have failed
	if err != nil {
		return "", err
	}
	return name.String(), nil
}

// Delete removes a replica without a rename, which a full disk can refuse. Its log must be closed.
//
// It removes the newest segment first. A crash then leaves a shorter log and never one with a gap, which matters if the
// replica is assigned to this broker again.
func (s *Store) Delete(id fsm.PartitionID) error { return s.deleteInPlace(s.PartitionDir(id)) }

func (s *Store) deleteInPlace(dir string) error {
	entries, err := os.ReadDir(dir) // sorted by name, so segments are in the order of their offsets
	if err != nil {
		return fmt.Errorf("delete replica: %w", err)
	}
	for _, e := range slices.Backward(entries) {
		if err := s.do.removeAll(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("delete replica: %w", err)
		}
	}
	return s.do.remove(dir)
}

func (s *Store) writeInfo(dir string, i info) error {
	file, err := i.encode()
	if err != nil {
		return err
	}
	return s.do.writeFile(filepath.Join(dir, infoFile), file, 0o600)
}

// MoveBack moves a partition's newest stray back to the partitions directory and reports whether it did. It never
// replaces an existing replica.
func (s *Store) MoveBack(id fsm.PartitionID) (bool, error) {
	s.mu.Lock()
	n := len(s.known[id])
	s.mu.Unlock()
	if n == 0 {
		return false, nil
	}
	if _, err := os.Stat(s.PartitionDir(id)); !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	names, err := s.of(id)
	if err != nil {
		return false, err
	}
	for _, name := range slices.Backward(names) {
		err := s.renameMark(name, replacedName, partlog.DamagedName)
		if err == nil {
			err = s.renameAndSync(s.path(name.String()), s.PartitionDir(id))
		}
		if errors.Is(err, fs.ErrNotExist) {
			continue // purged concurrently
		}
		if err != nil {
			return false, err
		}
		s.note(name, false)
		s.forget(name)
		s.logger.Info("replica moved back from stray/", "stray", name)
		return true, nil
	}
	return false, nil
}

// Newest returns the most recent stray of a partition, or false if it has no strays.
func (s *Store) Newest(id fsm.PartitionID) (Name, bool, error) {
	s.mu.Lock()
	n := len(s.known[id])
	s.mu.Unlock()
	if n == 0 {
		return Name{}, false, nil
	}
	names, err := s.of(id)
	if err != nil || len(names) == 0 {
		return Name{}, false, err
	}
	return names[len(names)-1], true, nil
}

// of lists the strays of one replica, oldest first.
func (s *Store) of(id fsm.PartitionID) ([]Name, error) {
	names, err := s.names()
	return slices.DeleteFunc(names, func(n Name) bool { return n.ID != id }), err
}

// forget removes the info of a replica that was moved back. A failure is harmless, because the file is no longer read.
func (s *Store) forget(n Name) {
	s.mu.Lock()
	delete(s.topics, n.String())
	s.mu.Unlock()
	if err := s.do.remove(filepath.Join(s.PartitionDir(n.ID), infoFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.logger.Debug("replica is back in use, but its info file in stray/ could not be removed", "stray", n, "error", err)
	}
}
