package history

import (
	"errors"
	"fmt"
	"slices"
)

// damagedError reports corrupt data in a segment file.
type damagedError struct {
	// next is the first unreadable metadata offset, or -1 if the base image is unreadable.
	next int64
	err  error
}

func (e *damagedError) Error() string { return e.err.Error() }

func (e *damagedError) Unwrap() error { return e.err }

// damageMap maps the path of a damaged segment to its first unreadable metadata offset, or to -1 if its base image is
// unreadable. The unreadable part counts as a hole. The map is not stored: readers find the damage again after a
// restart.
type damageMap map[string]int64

// apply returns a copy of segments, each shortened to its readable part. Unreadable segments are omitted.
func (w damageMap) apply(segments []segment) []segment {
	sound := make([]segment, 0, len(segments))
	for _, s := range segments {
		next, damaged := w[s.path]
		if damaged && next < 0 {
			continue
		}
		if damaged && next < s.Next {
			s.Next = next
		}
		sound = append(sound, s)
	}
	return sound
}

// noteDamage records err if it is a damagedError. It reports whether a retry can make progress: the damage is new, or
// the segment has been replaced.
func (l *Log) noteDamage(s segment, err error) bool {
	var found *damagedError
	if !errors.As(err, &found) {
		return false
	}
	l.mu.Lock()
	same := slices.ContainsFunc(l.segments, func(now segment) bool { return now.path == s.path && now.Base == s.Base })
	known, ok := l.damage[s.path]
	changed := !ok || found.next < known
	if same && changed {
		l.damage[s.path] = found.next
	}
	l.mu.Unlock()
	if same && changed {
		l.o.Logger.Error("history segment is damaged; skipping its remaining entries",
			"path", s.path, "last_valid_metadata_offset", found.next-1, "error", err)
	}
	return changed || !same
}

// lastIsDamaged reports whether a reader found damage in the active segment.
func (l *Log) lastIsDamaged() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 0 {
		return false
	}
	_, damaged := l.damage[l.segments[len(l.segments)-1].path]
	return damaged
}

// damagedAt returns a damagedError for a segment that is unreadable from offset next.
func damagedAt(next int64, format string, args ...any) error {
	return &damagedError{next: next, err: fmt.Errorf(format, args...)}
}
