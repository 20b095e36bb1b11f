package disk

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
)

// tree creates files and directories with the given modes. Directory names end with a slash.
func tree(t *testing.T, modes map[string]fs.FileMode) string {
	t.Helper()
	root := t.TempDir()
	for name := range modes {
		if err := os.MkdirAll(filepath.Join(root, filepath.Dir(name+"x")), 0o755); err != nil {
			t.Fatal(err)
		}
		if name[len(name)-1] != '/' {
			if err := os.WriteFile(filepath.Join(root, name), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	for name, mode := range modes {
		if err := os.Chmod(filepath.Join(root, name), mode); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func modesOf(t *testing.T, root string, names map[string]fs.FileMode) map[string]fs.FileMode {
	t.Helper()
	found := make(map[string]fs.FileMode)
	for name := range names {
		info, err := os.Stat(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		found[name] = info.Mode().Perm()
	}
	return found
}

func TestRestrictFindsFilesOfOlderVersions(t *testing.T) {
	before := map[string]fs.FileMode{
		"./": 0o755, "raft/": 0o755, "raft/snapshots/": 0o755,
		"raft/snapshots/1/": 0o755, "raft/snapshots/1/state.bin": 0o644,
		"raft/raft.db": 0o600, "lock": 0o644, "history/": 0o700, "history/1": 0o600,
	}
	after := map[string]fs.FileMode{
		"./": 0o700, "raft/": 0o700, "raft/snapshots/": 0o700,
		"raft/snapshots/1/": 0o700, "raft/snapshots/1/state.bin": 0o600,
		"raft/raft.db": 0o600, "lock": 0o600, "history/": 0o700, "history/1": 0o600,
	}
	root := tree(t, before)
	for _, want := range []int{6, 0} {
		if n, err := restrictTree(root, "raft", "lock", "hist*", "missing"); n != want || err != nil {
			t.Errorf("changed %d, %v; want %d", n, err, want)
		}
		if got := modesOf(t, root, before); !maps.Equal(got, after) {
			t.Errorf("modes are %v", got)
		}
	}
}

// Unrelated files keep their modes, both in the same directory and behind a symbolic link.
func TestRestrictLeavesFilesOfOthersAlone(t *testing.T) {
	others := map[string]fs.FileMode{"./": 0o755, "postgres/": 0o755, "postgres/file": 0o644}
	root := tree(t, others)
	if err := os.Mkdir(filepath.Join(root, "raft"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("../postgres/file", filepath.Join(root, "raft/link")); err != nil {
		t.Fatal(err)
	}
	if n, err := restrictTree(root, "raft"); n != 1 || err != nil {
		t.Errorf("changed %d, %v", n, err)
	}
	if got := modesOf(t, root, others); !maps.Equal(got, others) {
		t.Errorf("modes are %v", got)
	}
}
