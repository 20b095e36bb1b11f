package identity

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestDirectoryOfANewerLevelIsRefused(t *testing.T) {
	for _, content := range []string{`{"level": %d, "added_later": true}`, `{"plan": {"level": %d}}`} {
		dir := t.TempDir()
		if err := disk.WriteSealed(filepath.Join(dir, MetaFile), metaMagic,
			metaFormat, fmt.Appendf(nil, content, fsm.NewestLevel+1)); err != nil {
			t.Fatal(err)
		}
		_, err := loadMeta(dir)
		var refused *exit.Error
		want := fmt.Sprintf("needs skiff.version >= %d", fsm.NewestLevel+1)
		if !errors.As(err, &refused) || refused.Code != exit.CodeRefused || !strings.Contains(refused.Cause, want) {
			t.Errorf("%s: got %v, want a refusal with %q", content, err, want)
		}
	}
}

func TestDirectoryOfADevelopmentBuildIsRefused(t *testing.T) {
	for version := uint32(1); version < metaFormat; version++ {
		dir := t.TempDir()
		if err := disk.WriteSealed(filepath.Join(dir, MetaFile), metaMagic,
			version, []byte(`{"store_kind": "bolt"}`)); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(testConfig(dir)); !errors.Is(err, fsm.ErrDevelopmentBuild) {
			t.Errorf("version %d: got %v", version, err)
		}
	}
}
