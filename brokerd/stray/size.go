package stray

import (
	"errors"
	"io/fs"
	"strconv"

	"golang.org/x/sys/unix"
)

// measured caches the sizes of the strays, which never change. Once stored, it is read-only.
type measured struct {
	// changes is the result of Store.Changes before the strays were listed.
	changes uint64
	sizes   map[Name]int64
	sum     int64
}

// Bytes returns the size of the logs of all strays. It reads the disk only if the strays have changed.
func (s *Store) Bytes() (int64, error) {
	was, now := s.measured.Load(), &measured{changes: s.Changes(), sizes: map[Name]int64{}}
	if was == nil {
		was = &measured{}
	} else if was.changes == now.changes {
		return was.sum, nil
	}
	names, err := s.names()
	if err != nil {
		return 0, err
	}
	for _, n := range names {
		size, ok := was.sizes[n]
		if !ok {
			summary, err := s.Inspect(n)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				s.logger.Warn("could not measure a stray replica", "stray", n, "error", err)
			}
			size = summary.SizeBytes
		}
		now.sizes[n] = size
		now.sum += size
	}
	s.measured.Store(now)
	return now.sum, nil
}

// Device returns the device number of the file system that contains dir, or "" if it cannot be read.
func Device(dir string) string {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return ""
	}
	return strconv.FormatUint(uint64(st.Dev), 10) //nolint:gosec,unconvert // the type differs between systems
}
