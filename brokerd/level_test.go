package brokerd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestRaisedLevelChangesTheFileVersionAndKeepsTheBootMark(t *testing.T) {
	dir := t.TempDir()
	for _, wantVersion := range []uint32{1, metaFormat} {
		ds, err := openDirectories([]string{dir}, dir, 1)
		if err != nil {
			t.Fatal(err)
		}
		if version, _, err := disk.ReadSealed(filepath.Join(dir, metaFile), metaMagic, metaBytesMax); version != wantVersion {
			t.Errorf("file version %d, want %d: %v", version, wantVersion, err)
		}
		if stored := ds.level() == fsm.Level2; stored != (wantVersion == metaFormat) {
			t.Errorf("file version %d has level %d", wantVersion, ds.level())
		}
		if since, err := ds.checkBootMarks("boot"); since != 0 {
			t.Errorf("intact since broker epoch %d, want 0: %v", since, err)
		}
		if err := errors.Join(ds.list[0].raiseLevel(fsm.Level2, "boot"), ds.unlock()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDirectoryOfANewerLevelIsRefused(t *testing.T) {
	dir := t.TempDir()
	payload := fmt.Appendf(nil, `{"node_id": 1, "level": %d, "added_later": true}`, fsm.NewestLevel+1)
	if err := disk.WriteSealed(filepath.Join(dir, metaFile), metaMagic, metaFormat, payload); err != nil {
		t.Fatal(err)
	}
	_, err := openDirectories([]string{dir}, dir, 1)
	var refused *exit.Error
	if want := fmt.Sprintf("needs skiff.version >= %d", fsm.NewestLevel+1); !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, want) {
		t.Errorf("got %v, want a refusal with %q", err, want)
	}
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("the directory has %v, want only the meta file: %v", files, err)
	}
}
