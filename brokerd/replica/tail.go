package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
)

const (
	// tailChunkBytes is how much of a tail is copied at a time.
	tailChunkBytes = 1 << 20
	// tailMarginBytesMax limits the free space that a copy must leave; see checkFits.
	tailMarginBytesMax = 256 << 20
	// tailInlineBytesMax is the largest tail that a fetcher copies itself. Its other partitions wait meanwhile.
	tailInlineBytesMax = 4 << 20
	// tailRetryDelay is the pause after a large copy has failed. Each attempt can write gigabytes.
	tailRetryDelay = 10 * time.Second
)

// tailStore is the place where a partition saves the records that it cuts off. Without a file system it saves none.
type tailStore struct {
	fs  vfs.FS
	dir string
	// large passes a copy to copyLargeTails. It is unbuffered, so a send succeeds only while no copy runs. If it
	// is nil, the fetcher copies all tails.
	large chan<- func(context.Context)
}

// tailCopy is a copy that runs in the background, or has ended. Partition.mu guards it.
type tailCopy struct {
	tail stray.Tail
	err  error
	// ended is zero while the copy runs.
	ended time.Time
}

// endedFor reports whether the copy has ended, and was for all records of t. c may be nil.
func (c *tailCopy) endedFor(t stray.Tail) bool {
	return c != nil && !c.ended.IsZero() && c.tail.First <= t.First && c.tail.Last == t.Last
}

// errSavingTail is returned until a large tail is saved. The fetcher then repeats its fetch.
var errSavingTail = errors.New("saving records to stray/ before it truncates them")

// keptTail is the result of keepTail. It is zero if the response removes no records that the leader lacks.
type keptTail struct {
	stray.Tail
	// skipped is why records that were never committed could not be saved.
	skipped error
}

// keepTail saves the records that applying c will remove (docs/internals/design/replication.md#tails). It returns an
// error, and the log must stay as it is, if it cannot save records that may have been acknowledged.
//
// It runs without roleLock, because a long copy must not delay a role change. Only the caller can truncate the log in
// this leader epoch, and the copy stops when the epoch ends.
func (p *Partition) keepTail(c fetchedData) (keptTail, error) {
	if c.diverging == nil && !c.outOfRange || p.tails.fs == nil {
		return keptTail{}, nil
	}
	t, ok := p.planTail(c)
	if !ok {
		return keptTail{}, nil
	}
	base, size, err := p.log.SizeFrom(t.First)
	if err == nil {
		t.First = max(base, p.log.StartOffset()) // a truncation removes whole batches
		if size > tailInlineBytesMax && p.tails.large != nil {
			t.Path, err = p.saveLargeTail(t, size, c.leaderEpoch)
		} else {
			t.Path, err = p.saveSmallTail(t, size, c.leaderEpoch)
		}
	}
	switch {
	case err == nil:
		return keptTail{Tail: t}, nil
	case errors.Is(err, errNotFollowing) || errors.Is(err, errSavingTail):
		return keptTail{}, err
	case t.GivenUp:
		if errors.Is(err, partlog.ErrCorruptBatch) {
			p.noteDamage(&partlog.Damage{Offset: t.First, Err: err}) // the repair keeps the whole log
		}
		return keptTail{}, fmt.Errorf("%s is not truncated, because offsets %d to %d may have been acknowledged and cannot be saved: %w", p.name(), t.First, t.Last, err)
	default:
		return keptTail{Tail: t, skipped: err}, nil
	}
}

// planTail returns the records to save, or false if the response removes none that the leader lacks.
//
// Only an unclean election can give up acknowledged records. A log whose last record is older than the latest such
// election has not been compared with a leader since, however many elections have followed. The high watermark is a
// second sign, but not a sufficient one: it lags on a follower, and a crash sets it back.
func (p *Partition) planTail(c fetchedData) (stray.Tail, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower == nil || p.leaderEpoch != c.leaderEpoch {
		return stray.Tail{}, false
	}
	start, end := p.log.StartOffset(), p.log.EndOffset()
	from := end
	if c.diverging != nil {
		from = truncationPoint(*c.diverging, p.log.EndOffsetForEpoch, end)
	}
	t := stray.Tail{ID: p.id, Topic: p.topic, Last: end - 1, LeaderEpoch: c.leaderEpoch, GivenUp: from < p.follower.high, Since: p.view().now}
	if lastRecordEpoch(p.log) < p.follower.uncleanEpoch {
		t.GivenUp, t.LeaderEpoch = true, p.follower.uncleanEpoch
		if from <= c.logStart {
			from = start // the leader has deleted the part of its log that would show where the logs diverge
		}
	}
	t.First = max(from, start)
	return t, t.First < end
}

// saveSmallTail is saveTail, unless the tail is saved already. The fetcher repeats a truncation until it has space.
func (p *Partition) saveSmallTail(t stray.Tail, size int64, leaderEpoch int32) (path string, err error) {
	p.mu.Lock()
	f := p.follower
	if f != nil && f.tailCopy.endedFor(t) && f.tailCopy.err == nil {
		path = f.tailCopy.tail.Path
	}
	p.mu.Unlock()
	if path != "" {
		return path, nil
	}
	if t.Path, err = p.saveTail(context.Background(), t, size, leaderEpoch); err == nil && f != nil {
		p.mu.Lock()
		f.tailCopy = &tailCopy{tail: t, ended: t.Since}
		p.mu.Unlock()
	}
	return t.Path, err
}

// saveLargeTail is saveTail in the background. It returns errSavingTail until the copy has ended, and then its result.
// The log does not grow meanwhile, because the leader sends no records to a follower that has diverged.
func (p *Partition) saveLargeTail(t stray.Tail, size int64, leaderEpoch int32) (path string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.follower == nil || p.leaderEpoch != leaderEpoch {
		return "", errNotFollowing
	}
	if c := p.follower.tailCopy; c.endedFor(t) && (c.err == nil || t.Since.Sub(c.ended) < tailRetryDelay) {
		return c.tail.Path, c.err
	}
	c := &tailCopy{tail: t}
	select {
	case p.tails.large <- func(ctx context.Context) {
		path, err := p.saveTail(ctx, t, size, leaderEpoch)
		p.mu.Lock()
		defer p.mu.Unlock()
		c.tail.Path, c.err, c.ended = path, err, p.view().now
	}:
		p.follower.tailCopy = c
	default: // this copy or another one is running
	}
	return "", fmt.Errorf("%s is %w: %d bytes", p.name(), errSavingTail, size)
}

// copyLargeTails runs one copy at a time, so that checkFits sees the space that the previous one took.
func copyLargeTails(ctx context.Context, copies <-chan func(context.Context)) {
	for {
		select {
		case save := <-copies:
			save(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// saveTail copies the batches of t, which have the given size, and returns the path of the copy.
func (p *Partition) saveTail(ctx context.Context, t stray.Tail, size int64, leaderEpoch int32) (path string, err error) {
	if err := p.dir.checkFits(size); err != nil {
		return "", err
	}
	return stray.SaveTail(p.tails.fs, p.tails.dir, t, lastRecordEpoch(p.log), func(w io.Writer) error {
		for offset := t.First; offset <= t.Last; {
			read, err := p.log.ReadWith(partlog.ReadRequest{Offset: offset, MaxBytes: tailChunkBytes, UpTo: t.Last + 1, MinOneBatch: true, SkipChecksums: true})
			if err := errors.Join(ctx.Err(), p.checkFollower(leaderEpoch), err); err != nil {
				return err
			}
			if read.NextOffset <= offset {
				return fmt.Errorf("no batch at offset %d", offset)
			}
			if _, err := w.Write(read.Records); err != nil {
				return err
			}
			offset = read.NextOffset
		}
		return nil
	})
}

// checkFits returns an error unless a copy of that size leaves a margin of free space. The copy exists beside the
// records until they are cut off, and must not fill the disk for the other partitions.
func (d *directory) checkFits(bytes int64) error {
	if d == nil {
		return nil
	}
	free, err := d.freeBytes()
	if want := bytes + min(bytes, tailMarginBytesMax); err == nil && free < want {
		err = fmt.Errorf("%s has %d bytes free, want %d; free disk space", d.Path, free, want)
	}
	return err
}
