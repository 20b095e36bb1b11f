package restore

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// snapshotTimeout is the default --timeout of the snapshot commands, which may transfer large files.
const snapshotTimeout = 10 * time.Minute

// SnapshotCommand returns `skiff snapshot`.
func SnapshotCommand() *cobra.Command {
	cmd := session.ParentCommand("snapshot", "Save, inspect, compare and restore metadata snapshots")
	s := session.New(cmd)
	s.Timeout = snapshotTimeout
	cmd.PersistentFlags().Lookup("timeout").DefValue = snapshotTimeout.String()
	cmd.AddCommand(snapshotSave(s), snapshotInspect(s), snapshotTop(s), snapshotVerify(s), snapshotDiff(s), snapshotRestore(s))
	return cmd
}

// readWithProgress returns a reader of the file that shows its progress. The caller clears the progress.
func readWithProgress(file *os.File, progress *output.Progress) io.Reader {
	var size int64 // stays 0 for a pipe
	if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
		size = info.Size()
	}
	return bufio.NewReaderSize(io.TeeReader(file, progress.Counter("reading "+filepath.Base(file.Name()), size)), 1<<16)
}

// position formats a position in the metadata log.
func position(lineage fsm.LineageID, offset int64) string {
	return fmt.Sprintf("lineage %s, metadata offset %d", lineage, offset)
}

// badSnapshot returns the exit error for a snapshot that is damaged, too old or too new.
func badSnapshot(path string, err error) error {
	if errors.Is(err, fsm.ErrDevelopmentBuild) {
		return exit.Failed(fsm.DevelopmentBuildFix, "%s %w", path, fsm.ErrDevelopmentBuild)
	}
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
