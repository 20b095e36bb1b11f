package identity

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// Commit b658a4a wrote testdata/wal with raft.log.store=wal. The zeros at the end of its segment were cut off.
func TestDirectoryOfRaftWALIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/wal")); err != nil {
		t.Fatal(err)
	}
	_, openErr := Open(testConfig(dir))
	_, diskErr := raftstore.ReadDisk(dir)
	for name, err := range map[string]error{"Open": openErr, "ReadDisk": diskErr, "ReadLog": raftstore.ReadLog(dir, 0, nil)} {
		var stop *exit.Error
		if !errors.As(err, &stop) || stop.Code != exit.CodeRefused || !strings.Contains(err.Error(), "kind wal") || !strings.Contains(stop.Fix, "skiff quorum replace") {
			t.Errorf("%s: %v, want exit code 78 with the next step", name, err)
		}
	}
}
