package history

import (
	"errors"
	"fmt"
	"slices"
)

// damagedError is given by a reader for what it finds in a file: anything but what the writer wrote.
type damagedError struct {
	// next is the metadata offset behind what is sound; -1 if not even the image at the head is.
	next int64
	err  error
}

// Error says what was found.
func (e *damagedError) Error() string { return e.err.Error() }

// Unwrap gives what was found.
func (e *damagedError) Unwrap() error { return e.err }

// damageMap are the segments that a reader found damaged, by path, with the metadata offset behind what is sound of each; -1 for one
// without an image. What is not sound is a hole like any other. They are not written down: the next process finds them again.
type damageMap map[string]int64

// apply returns copies of segments that end where they are sound; those without an image are left out.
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

// noteDamage remembers what a reader found in a segment, and reports whether the reader may look again: it found something new, or
// the file is another one meanwhile. An error of another kind is none of the segment's.
func (l *Log) noteDamage(s segment, err error) bool {
	var found *damagedError
	if !errors.As(err, &found) {
		return false
	}
	l.mu.Lock()
	same := slices.ContainsFunc(l.segments, func(now segment) bool { return now.path == s.path && now.Base == s.Base })
	known, ok := l.damage[s.path]
	news := !ok || found.next < known
	if same && news {
		l.damage[s.path] = found.next
	}
	l.mu.Unlock()
	if same && news {
		l.o.Logger.Error("a file of the history is damaged; what is missing is a hole", "file", s.path, "sound_until", found.next-1, "error", err)
	}
	return news || !same
}

// lastIsDamaged tells that the segment that is being written cannot be read to its end.
func (l *Log) lastIsDamaged() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 0 {
		return false
	}
	_, damaged := l.damage[l.segments[len(l.segments)-1].path]
	return damaged
}

// damagedAt wraps an error of a file that is sound up to a metadata offset.
func damagedAt(next int64, format string, args ...any) error {
	return &damagedError{next: next, err: fmt.Errorf(format, args...)}
}
