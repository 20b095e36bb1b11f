package feed

import (
	"context"
	"fmt"
	"sync"

	"github.com/skiffmq/skiff/fsm"
)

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

// Snapshot returns a snapshot recent enough that the feed still has all later entries. It reuses the snapshot of other readers if
// possible. The caller must call Release.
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
