package command

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// snapshotTimeout is the default --timeout of the snapshot commands, which may transfer large files.
const snapshotTimeout = 10 * time.Minute

func snapshotCommand() *cobra.Command {
	cmd := parentCommand("snapshot", "Save, inspect, compare and restore metadata snapshots")
	f := addFinder(cmd)
	f.timeout = snapshotTimeout
	cmd.PersistentFlags().Lookup("timeout").DefValue = snapshotTimeout.String()
	cmd.AddCommand(f.snapshotSave(), f.snapshotInspect(), f.snapshotTop(), f.snapshotVerify(), f.snapshotDiff(), f.snapshotRestore())
	return cmd
}

// progressInterval is the time between progress lines.
const progressInterval = time.Second

// progress is a writer that counts bytes and periodically prints the total.
type progress struct {
	w     io.Writer
	verb  string
	start time.Time
	last  time.Time
	bytes int64
}

func newProgress(w io.Writer, verb string) *progress {
	now := time.Now()
	return &progress{w: w, verb: verb, start: now, last: now}
}

// Write implements io.Writer.
func (p *progress) Write(b []byte) (int, error) {
	p.bytes += int64(len(b))
	if now := time.Now(); now.Sub(p.last) >= progressInterval {
		p.last = now
		fmt.Fprintf(p.w, "%s %s, %s\n", p.verb, sizeText(p.bytes), now.Sub(p.start).Round(100*time.Millisecond))
	}
	return len(b), nil
}

// sizeText formats a size in bytes, KiB or MiB.
func sizeText(n int64) string {
	switch {
	case n < 10<<10:
		return fmt.Sprintf("%d bytes", n)
	case n < 10<<20:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}

// position formats a position in the metadata log.
func position(lineage fsm.LineageID, offset int64) string {
	return fmt.Sprintf("lineage %s, metadata offset %d", lineage, offset)
}

// badSnapshot returns the exit error for a snapshot that is damaged or too new.
func badSnapshot(path string, err error) error {
	var newer *fsm.NewerSnapshotError
	if errors.As(err, &newer) {
		return &exit.Error{
			Code: exit.CodeFailed, Cause: fmt.Sprintf("%s was written by a newer version: %v", path, newer),
			Fix: "use the version that wrote it, or a newer one", Err: err,
		}
	}
	return &exit.Error{
		Code: exit.CodeFailed, Cause: fmt.Sprintf("%s is not a valid snapshot: %v", path, err),
		Fix: "use another snapshot, or create one with `skiff snapshot save`", Err: err,
	}
}
