package restore

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	cmd.AddCommand(snapshotSave(s), snapshotInspect(s), snapshotTop(s),
		snapshotVerify(s), snapshotDiff(s), snapshotRestore(s))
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
	if newer, ok := errors.AsType[*fsm.NewerSnapshotError](err); ok {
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

// verified is one file in the output of verify.
type verified struct {
	File           string `json:"file"`
	OK             bool   `json:"ok"`
	ClusterID      string `json:"cluster_id"`
	Lineage        string `json:"lineage"`
	MetadataOffset int64  `json:"metadata_offset"`
	Digest         string `json:"digest"`
	Bytes          int64  `json:"bytes"`
	Trouble        string `json:"trouble"`
	unread         bool   // an I/O error occurred, so the snapshot itself may be valid
}

func snapshotVerify(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use:   "verify FILE...",
		Short: "Check that snapshots are complete and valid",
		Long: `Check the format, the checksums and the consistency of each snapshot.

Exits with 0 if all files are valid. Otherwise exits with 1, and shows each problem and its
position.`,
		Example: "  skiff snapshot verify /var/lib/skiff/archive/*.snapshot",
		Args:    session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			results := make([]verified, 0, len(args))
			table := output.Rows{
				Head: []string{"file", "ok", "lineage", "metadata offset", "digest", "bytes", "trouble"},
				Wide: []string{"lineage", "digest", "bytes"}, Below: []string{"trouble"},
			}
			bad, unread := 0, 0
			for _, path := range args {
				v := verifyFile(path, cmd.ErrOrStderr())
				results = append(results, v)
				table.Add(v.File, v.OK, v.Lineage, v.MetadataOffset, session.ShortDigest(v.Digest), v.Bytes, v.Trouble)
				bad += boolToInt(!v.OK)
				unread += boolToInt(v.unread)
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, results, table); err != nil {
				return err
			}
			if unread > 0 && unread == bad {
				return exit.Failed("pass files written by `skiff snapshot save`", "%d of %d files could not be read",
					unread, len(args))
			}
			if bad > 0 {
				return exit.Failed("use another snapshot, or create one with `skiff snapshot save`",
					"%d of %d snapshots are invalid", bad, len(args))
			}
			return nil
		},
	}
}

func verifyFile(path string, stderr io.Writer) verified {
	v := verified{File: path}
	img, size, err := readCounted(path, stderr)
	v.Bytes = size
	if err != nil {
		var path *fs.PathError
		v.Trouble, v.unread = err.Error(), errors.As(err, &path)
		return v
	}
	v.OK, v.ClusterID, v.Lineage, v.MetadataOffset, v.Digest = true, img.ClusterID(), img.Lineage().ID.String(), img.AppliedOffset(), img.Digest().String()
	return v
}

// readCounted reads and validates a snapshot, and returns its size. Errors include the byte position.
func readCounted(path string, stderr io.Writer) (img *fsm.Image, size int64, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	progress := output.ProgressOf(stderr)
	defer progress.Clear()
	at := &countingReader{r: readWithProgress(f, progress)}
	if img, err = fsm.ReadSnapshot(at); err != nil {
		return nil, at.n, errDamaged(at.n, err)
	}
	return img, at.n, nil
}

// countingReader counts the bytes read through it.
type countingReader struct {
	r io.Reader
	n int64
}

// Read implements io.Reader.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	return n, err
}

// readSnapshotFile reads and validates a snapshot. It shows its progress on stderr.
func readSnapshotFile(path string, stderr io.Writer) (*fsm.Image, error) {
	img, _, err := readCounted(path, stderr)
	if os.IsNotExist(err) || os.IsPermission(err) {
		return nil, exit.Failed("pass a file written by `skiff snapshot save`", "%v", err)
	}
	if err != nil {
		return nil, badSnapshot(path, err)
	}
	return img, nil
}
