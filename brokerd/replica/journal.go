package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// journalBytesMax is the size of a journal. With less, a checkpoint of a thousand logs can take longer than filling
	// the other half.
	journalBytesMax = 256 << 20
	// journalShare limits a journal to 1/16 of the free space. Below journalBytesMin it would mostly wait for checkpoints.
	journalShare    = 16
	journalBytesMin = 8 << 20
	// journalAfterFlushes is the number of fsyncs within journalInterval after which a directory gets a journal. A quiet
	// broker does not need the file.
	journalAfterFlushes = 1000
	// journalInterval is also how often the journal gets a checkpoint, which bounds the work of a replay.
	journalInterval = time.Minute
	// journalWatchInterval is how often the broker checks that the journal's file still exists.
	journalWatchInterval = time.Second
)

// JournalConfig overrides the constants of the journal in tests. A zero field selects the default.
type JournalConfig struct {
	// Bytes is the size of a new journal.
	Bytes int64
	// AfterFlushes is the number of fsyncs within a minute after which a directory gets a journal.
	AfterFlushes int64
}

// directoryJournal is the journal of a log directory.
type directoryJournal struct {
	// Journal is nil if the directory was offline at startup.
	*partlog.Journal
	// bytes is JournalConfig.Bytes.
	bytes int64
	// flushes counts the fsyncs of logs in this interval. wanted receives a value when it reaches afterFlushes.
	flushes      atomic.Int64
	afterFlushes int64
	wanted       chan struct{}
	// damage describes the first damage that the start has found. absence says why the journal cannot be used.
	damage, absence atomic.Pointer[string]
	// pathWatch detects that the file was deleted. After the start, only runJournal uses it.
	pathWatch disk.PathWatch
}

// usable reports whether a commit to the journal makes records durable.
func (j *directoryJournal) usable() bool { return j.Ready() && j.absence.Load() == nil }

// watchJournal remembers which file is the journal.
func (d *directory) watchJournal() {
	// Without a file, Check returns nil.
	d.journal.pathWatch, _ = disk.WatchPath(filepath.Join(d.Path, partlog.JournalName))
}

// ReplayJournal writes the records in the journal of a log directory to their logs, and logs damage. A tool calls it
// before it changes the logs of a stopped broker.
func ReplayJournal(path string, logger hclog.Logger) error {
	j, replayed, err := partlog.OpenJournal(journalOptions(path, partlog.Options{}))
	if err != nil {
		return err
	}
	(&directory{Directory: Directory{Path: path}, logger: logger}).reportReplay(replayed)
	return j.Close()
}

// RemoveCompleteMarks durably removes the complete marks of all logs in a log directory, for example because it may be
// a stale copy. It returns their number. fsys may be nil.
func RemoveCompleteMarks(fsys vfs.FS, path string) (removed int, err error) {
	dir := filepath.Join(path, stray.PartitionsDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	for _, e := range entries {
		if _, other := stray.ParsePartitionName(e.Name()); other != nil || e.Type().IsRegular() {
			continue
		}
		had, failed := partlog.RemoveCompleteMark(fsys, filepath.Join(dir, e.Name()))
		if err = cmp.Or(err, failed); had {
			removed++
		}
	}
	return removed, err
}

func journalOptions(path string, log partlog.Options) partlog.JournalOptions {
	return partlog.JournalOptions{FS: log.FS, Files: log.Files,
		Dir: path, LogDir: func(topic [16]byte, partition int32) string {
			return filepath.Join(path, stray.PartitionsDir,
				stray.PartitionName(fsm.PartitionID{Topic: topic, Partition: partition}))
		}}
}

// openJournal replays the journal of d. It runs before any log of d is opened.
func (d *directory) openJournal(cfg JournalConfig, log partlog.Options) error {
	j, replayed, err := partlog.OpenJournal(journalOptions(d.Path, log))
	if errors.Is(err, partlog.ErrNoSpace) {
		return fmt.Errorf("%w; the journal has acknowledged records, so do not delete it: free some space, for example in %s/, and start again", err, stray.Dir)
	} else if err != nil {
		return err
	}
	d.journal.Journal, d.journal.wanted = j, make(chan struct{}, 1)
	d.journal.bytes, d.journal.afterFlushes = cfg.Bytes, cmp.Or(cfg.AfterFlushes, journalAfterFlushes)
	d.watchJournal()
	d.reportReplay(replayed)
	return nil
}

func (d *directory) reportReplay(replayed partlog.Replayed) {
	if replayed.Logs > 0 {
		d.logger.Info("journal replayed", "dir", d.Path, "logs", replayed.Logs, "bytes", replayed.Bytes)
	}
	if replayed.Damage != nil {
		d.journalDamaged(fmt.Sprintf("the journal was kept as %s: %v", partlog.DamagedJournalName, replayed.Damage))
	}
	for _, gap := range replayed.Gaps {
		d.logger.Error("log has lost records before those in the journal", "log", gap.Dir, "journal_offset", gap.Offset)
	}
}

// journalDamaged reports the first damage.
func (d *directory) journalDamaged(what string) {
	if d.journal.damage.CompareAndSwap(nil, &what) {
		d.logger.Error("journal could not restore all records; after a power failure, this broker's replicas may lack some",
			"dir", d.Path, "reason", what)
	}
}

// countFlush counts the fsync of one log.
func (j *directoryJournal) countFlush() {
	if j.flushes.Add(1) == j.afterFlushes {
		signal(j.wanted)
	}
}

// runJournal creates the journal of d when it is needed, and runs its checkpoints. Each directory has its own
// goroutine, because both take long.
func (d *directory) runJournal(ctx context.Context) {
	tick, watch := time.NewTicker(journalInterval), time.NewTicker(journalWatchInterval)
	defer tick.Stop()
	defer watch.Stop()
	for d.err() == nil {
		select {
		case <-ctx.Done():
			return
		case <-d.journal.wanted:
			d.maybeCreateJournal(ctx)
		case <-d.journal.CheckpointDue():
			d.checkpointJournal()
		case <-watch.C:
			d.maybeRetireJournal()
		case <-tick.C:
			d.journal.flushes.Store(0)
			d.checkpointJournal()
		}
	}
}

// maybeCreateJournal creates the file of a journal that has none. After a failure the logs keep their own fsyncs, and
// the next busy interval tries again.
func (d *directory) maybeCreateJournal(ctx context.Context) {
	if d.journal.Ready() {
		return
	}
	free := d.space.free.Load()
	bytes := cmp.Or(d.journal.bytes, min(free/journalShare, journalBytesMax))
	err := fmt.Errorf("%d bytes are free, want at least %d", max(free, 0), journalBytesMin*journalShare)
	if d.journal.bytes > 0 || bytes >= journalBytesMin {
		err = d.journal.Create(ctx, bytes)
	}
	if err == nil {
		d.watchJournal()
		d.journal.absence.Store(nil)
		d.logger.Info("journal created", "dir", d.Path, "bytes", bytes)
	} else if ctx.Err() == nil && d.journal.absence.Swap(new(err.Error())) == nil {
		d.logger.Warn("cannot create the journal; durable partitions are safe, but each needs its own fsyncs",
			"dir", d.Path, "error", err)
	}
}

// maybeRetireJournal stops using a journal whose file was deleted or replaced, and flushes the logs that depend on it.
// Writes to the open file would still succeed, but no start could replay them.
func (d *directory) maybeRetireJournal() {
	err := d.journal.pathWatch.Check()
	if !errors.Is(err, disk.ErrGone) {
		return
	}
	if d.journal.absence.Swap(new(err.Error()+"; restart the broker")) == nil {
		d.logger.Warn("the journal is gone; each durable partition needs its own fsyncs until the broker restarts",
			"dir", d.Path, "error", err)
	}
	for range 2 { // both halves; the next call covers a commit that is still running
		d.checkpointJournal()
	}
}

func (d *directory) checkpointJournal() {
	begun := time.Now()
	if done, err := d.journal.Checkpoint(); err != nil {
		d.fail(err)
	} else if done {
		d.counters.checkpoints.observe(begun)
	}
}

// closeJournals closes the journals. The logs must be closed.
// The journal of a failed directory stays for the next start.
func (ds *directories) closeJournals() (err error) {
	for _, d := range ds.all {
		if d.err() == nil {
			err = errors.Join(err, d.journal.Close())
		} else if d.journal.Journal != nil {
			_ = d.journal.Abandon() // the directory's failure has already been reported
		}
	}
	return err
}
