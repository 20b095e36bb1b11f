package stray

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// unfinishedAge is the time without a write after which an unfinished tail counts as left behind by a crash.
const unfinishedAge = 5 * time.Minute

// Tails describes all tails, oldest first.
func (s *Store) Tails() ([]Tail, error) { return ListTails(vfs.OSFS{}, s.path("")) }

// GivenUp is like Tails, but reads only the tails that may hold acknowledged records.
func (s *Store) GivenUp() ([]Tail, error) {
	return listTails(vfs.OSFS{}, s.path(""), givenUpSuffix)
}

// RemoveTail deletes a tail permanently. It returns nil if the tail does not exist.
func (s *Store) RemoveTail(t Tail) error {
	if err := s.do.remove(t.Path); err != nil && !isNotExist(err) {
		return fmt.Errorf("purge tail: %w", err)
	}
	return nil
}

// purgeTails deletes the tails that p selects. Lack of space is no reason to delete records that were given up or cut by
// recovery, because the tail may be their only copy.
func (s *Store) purgeTails(p Policy) error {
	unfinished, err := listTails(vfs.OSFS{}, s.path(""), unfinishedSuffix)
	if err != nil {
		return err
	}
	for _, t := range unfinished {
		if p.Now.Sub(t.Counted) >= unfinishedAge {
			err = errors.Join(err, s.RemoveTail(t))
		}
	}
	tails, listErr := s.Tails()
	for _, t := range tails {
		err = errors.Join(err, s.purgeTail(p, t))
	}
	return errors.Join(err, listErr)
}

func (s *Store) purgeTail(p Policy, t Tail) error {
	if t.Counted.IsZero() {
		return t.Err // the file cannot be opened, so its age is unknown
	}
	if t.GivenUp || t.LeaderEpoch == CutByRecovery {
		p.FreeBytesMin = 0
	}
	why, err := p.due(Stray{Counted: t.Counted})
	if why == "" || err != nil {
		return err
	}
	if t.LeaderEpoch == CutByRecovery && p.AwaitsCopy != nil {
		if waits, err := p.AwaitsCopy(t.ID); waits || err != nil {
			return err
		}
	}
	if err := s.RemoveTail(t); err != nil {
		return err
	}
	s.logger.Info("truncated records deleted", "partition", logName(t.Topic, t.ID), "first_offset", t.First, "last_offset", t.Last,
		"rule", why, "path", t.Path, "given_up", t.GivenUp)
	return nil
}

// resetTailAges implements ResetAges for the tails that may hold acknowledged records.
func (s *Store) resetTailAges(now time.Time) error {
	tails, err := s.GivenUp()
	for _, t := range tails {
		if failed := errors.Join(s.do.chtimes(t.Path, now, now), syncFile(t.Path)); failed != nil && !isNotExist(failed) {
			err = errors.Join(err, fmt.Errorf("reset the age of a tail: %w", failed))
		}
	}
	return err
}

func syncFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}

func isNotExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
