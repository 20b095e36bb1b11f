package harness

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingHistoryIsExplained(t *testing.T) {
	err := buildCommit(t.TempDir(), strings.Repeat("1", 40), filepath.Join(t.TempDir(), "skiff"))
	if err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("got %v", err)
	}
}
