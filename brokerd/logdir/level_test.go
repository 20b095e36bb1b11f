package logdir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/leveltest"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestRaisedLevelIsStoredAndKeepsTheBootMark(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	dir := t.TempDir()
	for _, want := range []int32{0, fsm.NewestLevel} {
		ds, err := Open([]string{dir}, dir, 1)
		if err != nil {
			t.Fatal(err)
		}
		if got := ds.List[0].meta.Level; got != want {
			t.Errorf("level %d, want %d", got, want)
		}
		if since, err := ds.checkBootMarks("boot"); since != 0 {
			t.Errorf("intact since broker epoch %d, want 0: %v", since, err)
		}
		if err := errors.Join(ds.List[0].RaiseLevel(fsm.NewestLevel, "boot"), ds.Unlock()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryOfANewerLevelIsRefused(t *testing.T) {
	mustRefuseMeta(t, metaFormat, fsm.NewestLevel+1, fmt.Sprintf("needs skiff.version >= %d", fsm.NewestLevel+1))
}

func TestDirectoryOfADevelopmentBuildIsRefused(t *testing.T) {
	mustRefuseMeta(t, 1, 0, "development build")
	mustRefuseMeta(t, 2, 3, "development build")
}

func mustRefuseMeta(t *testing.T, version uint32, level int32, want string) {
	t.Helper()
	dir := t.TempDir()
	payload := fmt.Appendf(nil, `{"node_id": 1, "level": %d, "added_later": true}`, level)
	if err := disk.WriteSealed(filepath.Join(dir, metaFile), metaMagic, version, payload); err != nil {
		t.Fatal(err)
	}
	_, err := Open([]string{dir}, dir, 1)
	var refused *exit.Error
	if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, want) {
		t.Errorf("got %v, want a refusal with %q", err, want)
	}
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the directory has %v, want only the meta file: %v", files, err)
	}
}
