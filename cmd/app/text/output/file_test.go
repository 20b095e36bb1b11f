package output

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestOnlyRegularFilesAreReplaced(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	if err := os.WriteFile(in("file"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(in("sub"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mkfifo(in("pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	for link, to := range map[string]string{
		"to-file": "file", "to-link": "to-file", "to-nothing": "later",
		"to-pipe": in("pipe"), "to-itself": "to-itself", "sub/up": "../file",
	} {
		if err := os.Symlink(to, in(link)); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string]string{
		"file": "file", "new": "new", "to-file": "file", "to-link": "file", "to-nothing": "later", "sub/up": "file",
		"pipe": "", "sub": "", "to-pipe": "", "to-itself": "",
	} {
		got, err := Target(in(path))
		if want == "" {
			if exit.CodeOf(err) != exit.CodeUsage {
				t.Errorf("%s: %q, %v", path, got, err)
			}
			continue
		}
		if err != nil || filepath.Clean(got) != in(want) {
			t.Errorf("%s: %q, %v, want %q", path, got, err, want)
		}
	}
	if _, err := Target(os.DevNull); exit.CodeOf(err) != exit.CodeUsage {
		t.Errorf("a device: %v", err)
	}
}
