// Package archive writes periodic snapshots of the metadata to a directory, so that a lost quorum can be restored.
//
// A snapshot is written once per interval, if the metadata has changed. The file gets its final name only after it has
// been verified and synced. Retention never deletes the newest readable file. It also leaves files of other lineages
// alone, because an operator needs them to undo a mistaken restore.
//
// The nodes of a quorum may share one directory. Equal images have equal file names, so each is stored once.
package archive

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// notReadyWait is the retry delay while the node has no image yet.
	notReadyWait = time.Second
	// retryWait is the retry delay after a failure. A shorter Config.Interval takes precedence.
	retryWait = time.Minute
)

// Config configures an Archive.
type Config struct {
	// Dir is created if it is missing. Its parents are not, so that a missing mount causes an error.
	Dir string
	// NodeID is part of temporary file names, because nodes may share the directory.
	NodeID int32
	// Interval is the time between snapshots. It must be positive.
	Interval time.Duration
	// RetentionCount is how many files of the current lineage to keep. Zero keeps all.
	RetentionCount int
	// RetentionAge is how long to keep a file. Zero means no limit.
	RetentionAge time.Duration
	// Image returns the image to archive, or nil if the node has none yet. It fails if the image cannot be trusted.
	Image func() (*fsm.Image, error)
	// Logger may be nil.
	Logger hclog.Logger
}

// Archive keeps snapshots in a directory.
type Archive struct {
	cfg Config

	mu     sync.Mutex // guards status
	status Status
}

// Status describes the health of an archive.
type Status struct {
	Dir string
	// LastSuccess is the time of the last successful run, or zero.
	LastSuccess time.Time
	// LastWritten is when this process last wrote a file, or zero.
	LastWritten time.Time
	// LastFile is the newest file of the current lineage. LastOffset is its metadata offset.
	LastFile   string
	LastOffset int64
	// LastError and LastErrorAt describe the most recent failure. A later success does not clear them.
	LastError   string
	LastErrorAt time.Time
	// Failing is true if the last run failed.
	Failing bool
	// Written, Removed and Failures count since the process started.
	Written, Removed, Failures uint64
}

// New returns an Archive. Call Run to start it.
func New(cfg Config) *Archive {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	return &Archive{cfg: cfg, status: Status{Dir: cfg.Dir}}
}

// Status returns the current status. It is safe for concurrent use.
func (a *Archive) Status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.status
}

func (a *Archive) updateStatus(change func(*Status)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	change(&a.status)
}

// Run archives snapshots until ctx is done.
func (a *Archive) Run(ctx context.Context) {
	wait := a.firstWait(time.Now())
	for {
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-timer.C:
		}
		wait = a.attempt(time.Now())
	}
}

// firstWait returns the rest of the interval since the newest file. Without it, a node in a restart loop would write a
// file at every start and push out the older ones.
func (a *Archive) firstWait(now time.Time) time.Duration {
	files, err := list(a.cfg.Dir)
	if err != nil || len(files) == 0 {
		return 0
	}
	return min(max(files[len(files)-1].modified.Add(a.cfg.Interval).Sub(now), 0), a.cfg.Interval)
}

// attempt calls RunOnce, records the result, and returns the delay until the next run.
func (a *Archive) attempt(now time.Time) time.Duration {
	err := a.RunOnce(now)
	switch {
	case errors.Is(err, errNotReady):
		return min(notReadyWait, a.cfg.Interval)
	case err != nil:
		a.updateStatus(func(s *Status) {
			s.LastError, s.LastErrorAt, s.Failing = err.Error(), now, true
			s.Failures++
		})
		a.cfg.Logger.Error("snapshot archiving failed", "dir", a.cfg.Dir, "error", err)
		return min(retryWait, a.cfg.Interval)
	}
	a.updateStatus(func(s *Status) { s.LastSuccess, s.Failing = now, false })
	return a.cfg.Interval
}

var errNotReady = errors.New("no metadata to archive yet")

// RunOnce archives the image if it has changed and applies retention. If it is interrupted, the next call cleans up.
func (a *Archive) RunOnce(now time.Time) error {
	img, err := a.cfg.Image()
	if err != nil {
		return err
	}
	if img == nil {
		return errNotReady
	}
	if err := a.prepare(); err != nil {
		return err
	}
	if err := a.writeIfNew(img, now); err != nil {
		return err
	}
	return a.retain(img.Lineage().ID, now)
}

// writeIfNew writes img unless the archive already has it, or a newer image of the same lineage.
func (a *Archive) writeIfNew(img *fsm.Image, now time.Time) error {
	own := nameOf(img)
	files, err := list(a.cfg.Dir)
	if err != nil {
		return err
	}
	if newest := newestOf(files, own.lineage); newest != nil && newest.offset >= own.offset {
		faulty := verify(a.path(newest.name))
		if faulty == nil || newest.offset > own.offset {
			a.setNewest(newest.name)
			return nil
		}
		a.cfg.Logger.Warn("rewriting damaged archive file", "path", newest.String(), "error", faulty)
	}
	if err := a.write(img, own); err != nil {
		return fmt.Errorf("archive %s: %w", own, err)
	}
	a.setNewest(own)
	a.updateStatus(func(s *Status) {
		s.LastWritten = now
		s.Written++
	})
	a.cfg.Logger.Info("archived a snapshot", "path", own.String(), "metadata_offset", own.offset)
	return nil
}

func (a *Archive) setNewest(n name) {
	a.updateStatus(func(s *Status) { s.LastFile, s.LastOffset = n.String(), n.offset })
}

// Only the owner may read the archive, because snapshots contain all topics, addresses and credentials.
const (
	dirPerm     = 0o700
	filePerm    = 0o600
	bufferBytes = 256 << 10
)

// prepare creates the directory and deletes this node's leftover temporary files.
func (a *Archive) prepare() error {
	if err := os.Mkdir(a.cfg.Dir, dirPerm); err == nil {
		if err := disk.SyncDir(filepath.Dir(a.cfg.Dir)); err != nil {
			return fmt.Errorf("create the archive directory: %w", err)
		}
	} else if !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("create the archive directory: %w", err)
	}
	entries, err := os.ReadDir(a.cfg.Dir)
	if err != nil {
		return fmt.Errorf("list the archive: %w", err)
	}
	for _, entry := range entries {
		if !isUnfinished(entry, a.cfg.NodeID) {
			continue
		}
		if err := os.Remove(filepath.Join(a.cfg.Dir, entry.Name())); err != nil {
			return fmt.Errorf("remove an unfinished file: %w", err)
		}
	}
	return nil
}

// write stores img atomically. If it returns nil, the file survives a power cut.
func (a *Archive) write(img *fsm.Image, n name) error {
	temp := filepath.Join(a.cfg.Dir, n.unfinished(a.cfg.NodeID))
	if err := writeVerified(img, temp); err != nil {
		return errors.Join(err, disk.RemoveIfExists(temp))
	}
	if err := os.Rename(temp, a.path(n)); err != nil {
		return errors.Join(err, disk.RemoveIfExists(temp))
	}
	return disk.SyncDir(a.cfg.Dir)
}

// writeVerified writes img to path and verifies the encoded bytes on the way.
func writeVerified(img *fsm.Image, path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, filePerm)
	if err != nil {
		return err
	}
	verifier := fsm.NewSnapshotVerifier()
	w := bufio.NewWriterSize(io.MultiWriter(verifier, f), bufferBytes)
	err = errors.Join(fsm.WriteSnapshot(img, w), w.Flush(), verifier.Close(), f.Sync())
	return errors.Join(err, f.Close())
}

// verify checks that the file is a complete, valid snapshot.
func verify(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	verifier := fsm.NewSnapshotVerifier()
	_, err = io.Copy(verifier, f)
	if err == nil {
		err = verifier.Close()
	}
	return errors.Join(err, f.Close())
}

// retain deletes the lineage's files that exceed the count or age limit. The newest readable file is always kept, so a
// damaged newer file cannot push out the last good one.
func (a *Archive) retain(lineage fsm.LineageID, now time.Time) error {
	files, err := list(a.cfg.Dir)
	if err != nil {
		return err
	}
	files = slices.DeleteFunc(files, func(f file) bool { return f.lineage != lineage })
	surplus := a.surplus(files, now)
	if len(surplus) == 0 {
		return nil
	}
	kept, ok := a.newestGood(files)
	if !ok {
		return fmt.Errorf("no archived snapshot of lineage %s is readable; nothing was removed", lineage)
	}
	for _, f := range surplus {
		if f.name == kept {
			continue
		}
		if err := disk.RemoveIfExists(a.path(f.name)); err != nil {
			return fmt.Errorf("remove expired snapshot: %w", err)
		}
		a.updateStatus(func(s *Status) { s.Removed++ })
		a.cfg.Logger.Info("removed a snapshot from the archive", "path", f.String())
	}
	return disk.SyncDir(a.cfg.Dir)
}

// surplus returns the files that exceed the retention limits, oldest first.
func (a *Archive) surplus(files []file, now time.Time) (list []file) {
	for i, f := range files {
		tooMany := a.cfg.RetentionCount > 0 && len(files)-i > a.cfg.RetentionCount
		tooOld := a.cfg.RetentionAge > 0 && now.Sub(f.modified) > a.cfg.RetentionAge
		if tooMany || tooOld {
			list = append(list, f)
		}
	}
	return list
}

// newestGood returns the newest file that passes verification.
func (a *Archive) newestGood(files []file) (name, bool) {
	for _, f := range slices.Backward(files) {
		err := verify(a.path(f.name))
		if err == nil {
			return f.name, true
		}
		a.cfg.Logger.Error("archive file is unreadable", "path", f.String(), "error", err)
	}
	return name{}, false
}
