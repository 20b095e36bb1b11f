package restore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// snapshotPerm makes snapshots private, because they contain credentials.
const snapshotPerm = 0o600

// snapshotSink verifies a snapshot while writing it. It writes to NAME.tmp, and renames the file only when it is
// complete, valid and synced. An interrupted save therefore never leaves a file that looks like a backup.
type snapshotSink struct {
	path     string   // as given on the command line
	target   string   // path with symbolic links resolved
	temp     *os.File // nil for standard output
	out      io.Writer
	verifier *fsm.SnapshotVerifier
	bytes    int64
}

// createSnapshot opens a sink. It replaces an existing file only if overwrite is set.
func createSnapshot(path string, stdout io.Writer, overwrite bool) (*snapshotSink, error) {
	s := &snapshotSink{path: path, out: stdout, verifier: fsm.NewSnapshotVerifier()}
	if path == session.StandardOutput {
		return s, nil
	}
	var err error
	if s.target, err = output.Target(path); err != nil {
		return nil, err
	}
	if _, err := os.Lstat(path); err == nil && !overwrite {
		return nil, exit.Usage("choose another name, or pass --overwrite", "%s already exists", path)
	}
	temp := s.target + ".tmp"
	if at, err := output.Target(temp); err != nil || at != temp {
		return nil, exit.Usage("move it away, or choose another name", "cannot use %s as the temporary file: it exists and is not a regular file", temp)
	}
	if s.temp, err = os.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, snapshotPerm); err != nil {
		return nil, exit.Failed("check that the directory exists and that this user may write to it", "create the snapshot: %v", err)
	}
	s.out = s.temp
	return s, nil
}

// Write verifies the next bytes and writes them.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if _, err := s.verifier.Write(p); err != nil {
		return 0, err
	}
	n, err := s.out.Write(p)
	s.bytes += int64(n)
	return n, err
}

// commit checks that the snapshot is complete, and then syncs and renames the file.
func (s *snapshotSink) commit() error {
	if err := s.verifier.Close(); err != nil {
		return err
	}
	if s.temp == nil {
		return nil
	}
	if err := s.temp.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", s.temp.Name(), err)
	}
	if err := s.temp.Close(); err != nil {
		return err
	}
	if err := os.Rename(s.temp.Name(), s.target); err != nil {
		return err
	}
	s.temp = nil
	return disk.SyncDir(filepath.Dir(s.target))
}

// abandon removes the temporary file. It does nothing after a successful commit.
func (s *snapshotSink) abandon() error {
	if s.temp == nil {
		return nil
	}
	s.temp.Close()
	if err := os.Remove(s.temp.Name()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
