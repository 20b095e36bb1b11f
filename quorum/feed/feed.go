// Package feed buffers recently applied metadata entries for the brokers and tools that follow them.
//
// The state machine publishes each entry to a bounded ring and never waits for a reader. Each reader has a [Cursor]. A
// reader that falls behind the ring continues from a snapshot or from the node's history. The feed keeps no state per
// reader, so a slow reader cannot slow down the quorum.
//
// A [Snapshot] is an encoded image that concurrent readers share. While it is being sent, the ring may grow to keep the
// entries after it. Otherwise a slow reader would fall behind again during each transfer and never catch up.
package feed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// Bounds of the ring (I20).
const (
	// DefaultMaxBytes is the default limit on the total size of the entries in the ring.
	DefaultMaxBytes = 32 << 20
	// DefaultMaxEntries is the default limit on the number of entries in the ring.
	DefaultMaxEntries = 16384
	// pinnedFactor is how much larger the ring may grow while a snapshot is being sent.
	pinnedFactor = 4
)

var (
	// ErrTooOld is returned when no entry in the ring starts at the cursor's offset. The reader needs a snapshot.
	ErrTooOld = errors.New("feed: the next entry is no longer kept")
	// ErrReset is returned when the image was replaced after the cursor was created. The reader's position must be
	// checked again.
	ErrReset = errors.New("feed: the image was replaced")
)

// Options sets the size of a Feed. Zero values select the defaults.
type Options struct {
	MaxBytes   int
	MaxEntries int
}

// Feed is a ring of applied entries. It is safe for concurrent use, but only one goroutine may call Publish and Reset.
type Feed struct {
	maxBytes   int
	maxEntries int

	// mu guards the following. It is never held while an image is encoded.
	mu sync.Mutex
	// image is the image after the newest entry, or nil before the first Reset.
	image *fsm.Image
	// entries is contiguous, oldest first, and ends at image.
	entries []entry
	bytes   int
	// generation counts the resets.
	generation uint64
	// changed is closed, and replaced, by Publish and Reset.
	changed chan struct{}
	// snapshot is shared with new readers. It is nil while no reader uses one.
	snapshot *Snapshot
}

// entry is an element of the ring.
type entry struct {
	applied *controllerv1.EntryApplied
	// next is the metadata offset after the entry.
	next int64
	size int
}

// New makes a feed without an image.
func New(o Options) *Feed {
	f := &Feed{maxBytes: o.MaxBytes, maxEntries: o.MaxEntries, changed: make(chan struct{})}
	if f.maxBytes <= 0 {
		f.maxBytes = DefaultMaxBytes
	}
	if f.maxEntries <= 0 {
		f.maxEntries = DefaultMaxEntries
	}
	return f
}

// Publish adds an applied entry and the image after it, without waiting for readers. The caller must not modify either.
func (f *Feed) Publish(applied *controllerv1.EntryApplied, img *fsm.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.image != nil && f.image.NextOffset() != applied.GetFirstMetadataOffset() {
		f.forget() // readers must not skip the gap
	}
	e := entry{applied: applied, next: img.NextOffset(), size: len(applied.GetEnvelope())}
	f.entries = append(f.entries, e)
	f.bytes += e.size
	f.image = img
	f.trim()
	f.wake()
}

// Reset replaces the image and invalidates all cursors. It is called at startup and after Raft installs a snapshot.
func (f *Feed) Reset(img *fsm.Image) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forget()
	f.image = img
	f.wake()
}

// forget empties the ring and invalidates all cursors.
func (f *Feed) forget() {
	f.entries, f.bytes = nil, 0
	f.generation++
	f.snapshot = nil // current users keep their reference
}

// trim drops the oldest entries until the ring is within its limits. It always keeps the newest entry.
func (f *Feed) trim() {
	n := 0
	for n < len(f.entries)-1 && f.over(n) {
		f.bytes -= f.entries[n].size
		n++
	}
	if n == 0 {
		return
	}
	clear(f.entries[:n]) // the backing array must not keep the entries alive
	f.entries = f.entries[n:]
}

// over reports whether the entries from index i on exceed the limits. Entries after a snapshot in use have higher
// limits.
func (f *Feed) over(i int) bool {
	factor := 1
	if s := f.snapshot; s != nil && s.users > 0 && f.entries[i].next > s.Next {
		factor = pinnedFactor
	}
	return f.bytes > f.maxBytes*factor || len(f.entries)-i > f.maxEntries*factor
}

func (f *Feed) wake() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// Image returns the image after the newest entry, nil before there is one.
func (f *Feed) Image() *fsm.Image {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.image
}

// Changed returns a channel that is closed when the image changes.
func (f *Feed) Changed() <-chan struct{} {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changed
}

// Containing returns the entry with the record at a metadata offset, or nil if the ring does not have it. The entry
// must not be changed.
func (f *Feed) Containing(offset int64) *controllerv1.EntryApplied {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := sort.Search(len(f.entries), func(i int) bool { return f.entries[i].next > offset })
	if i == len(f.entries) || f.entries[i].applied.GetFirstMetadataOffset() > offset {
		return nil
	}
	return f.entries[i].applied
}

// Cursor reads consecutive entries. It is not safe for concurrent use.
type Cursor struct {
	feed       *Feed
	next       int64
	generation uint64
}

// Cursor returns a cursor that starts at the metadata offset next.
func (f *Feed) Cursor(next int64) *Cursor {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &Cursor{feed: f, next: next, generation: f.generation}
}

// TryNext returns the next entry, which must not be changed, or ErrTooOld or ErrReset. It does not block. If there is
// no entry yet, it returns a channel that is closed when the feed changes.
func (c *Cursor) TryNext() (*controllerv1.EntryApplied, <-chan struct{}, error) {
	f := c.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.generation != c.generation:
		return nil, nil, ErrReset
	case f.image == nil || c.next >= f.image.NextOffset():
		return nil, f.changed, nil
	}
	e, ok := f.at(c.next)
	if !ok {
		return nil, nil, ErrTooOld
	}
	c.next = e.next
	return e.applied, nil, nil
}

// Offset returns the metadata offset that the cursor reads next.
func (c *Cursor) Offset() int64 { return c.next }

// at finds the entry that begins at a metadata offset.
func (f *Feed) at(first int64) (entry, bool) {
	i, found := slices.BinarySearchFunc(f.entries, first, func(e entry, first int64) int {
		return cmp.Compare(e.applied.GetFirstMetadataOffset(), first)
	})
	if !found {
		return entry{}, false
	}
	return f.entries[i], true
}

// ChunkBytes is the maximum size of a snapshot chunk.
const ChunkBytes = 256 << 10

// Snapshot is an encoded image. It is shared and immutable.
type Snapshot struct {
	// Lineage and Next identify the image. Next is the offset of the first entry after it.
	Lineage fsm.LineageID
	Next    int64

	feed  *Feed
	image *fsm.Image
	// users is guarded by feed.mu.
	users int

	// encode ensures that only the first user encodes the image.
	encode sync.Once
	chunks [][]byte
	size   int64
	err    error
}

// Snapshot returns a snapshot recent enough that the feed still has all later entries. It reuses the snapshot of other
// readers if possible. The caller must call Release.
func (f *Feed) Snapshot(ctx context.Context) (*Snapshot, error) {
	s, err := f.acquire()
	if err != nil {
		return nil, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.encode.Do(s.write)
	}()
	select {
	case <-done:
	case <-ctx.Done():
		s.Release()
		return nil, context.Cause(ctx)
	}
	if s.err != nil {
		s.Release()
		return nil, s.err
	}
	return s, nil
}

// acquire returns the shared snapshot, which may not be encoded yet, and adds a reference to it.
func (f *Feed) acquire() (*Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.image == nil {
		return nil, fmt.Errorf("feed: there is no image yet")
	}
	if f.snapshot == nil || !f.reaches(f.snapshot.Next) {
		f.snapshot = &Snapshot{Lineage: f.image.Lineage().ID, Next: f.image.NextOffset(), feed: f, image: f.image}
	}
	f.snapshot.users++
	return f.snapshot, nil
}

// reaches reports whether a reader at offset next can continue in the ring.
func (f *Feed) reaches(next int64) bool {
	if next == f.image.NextOffset() {
		return true
	}
	_, ok := f.at(next)
	return ok
}

// Release drops the caller's reference. The last release frees the snapshot.
func (s *Snapshot) Release() {
	f := s.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	s.users--
	if s.users == 0 && f.snapshot == s {
		f.snapshot = nil
		f.trim()
	}
}

// Size returns the encoded size in bytes.
func (s *Snapshot) Size() int64 { return s.size }

// Chunks returns the encoded image in chunks of at most ChunkBytes.
func (s *Snapshot) Chunks() [][]byte { return s.chunks }

func (s *Snapshot) write() {
	w := &chunkWriter{}
	if err := fsm.WriteSnapshot(s.image, w); err != nil {
		s.err = fmt.Errorf("feed: encode snapshot: %w", err)
		return
	}
	s.chunks, s.size = w.chunks, w.size
}

// chunkWriter splits its input into chunks.
type chunkWriter struct {
	chunks [][]byte
	size   int64
}

// Write never fails.
func (w *chunkWriter) Write(p []byte) (int, error) {
	n := len(p)
	w.size += int64(n)
	for len(p) > 0 {
		last := len(w.chunks) - 1
		if last < 0 || len(w.chunks[last]) == ChunkBytes {
			w.chunks = append(w.chunks, make([]byte, 0, ChunkBytes))
			last++
		}
		fits := min(ChunkBytes-len(w.chunks[last]), len(p))
		w.chunks[last] = append(w.chunks[last], p[:fits]...)
		p = p[fits:]
	}
	return n, nil
}
