package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestPathWatchDetectsDeletionAndReplacement(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"deleted": func(dir string) error { return os.RemoveAll(dir) },
		"emptied": func(dir string) error { return os.Remove(filepath.Join(dir, "lock")) },
		"moved":   func(dir string) error { return os.Rename(dir, dir+".lost") },
		"replaced": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".lost"), os.CopyFS(dir, os.DirFS(dir+".lost")))
		},
		"a file above it": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.WriteFile(dir, nil, 0o600)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			lock := filepath.Join(dir, "lock")
			if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(lock, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			place, err := WatchPath(lock)
			if err != nil {
				t.Fatal(err)
			}
			if err := place.Check(); err != nil {
				t.Fatalf("before: %v", err)
			}
			if err := change(dir); err != nil {
				t.Fatal(err)
			}
			if err := place.Check(); !errors.Is(err, ErrGone) {
				t.Errorf("after: %v", err)
			}
		})
	}
	if err := (PathWatch{}).Check(); err != nil {
		t.Errorf("the zero Place: %v", err)
	}
}
