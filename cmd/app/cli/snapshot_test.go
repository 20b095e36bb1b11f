package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/exit"
)

// golden reads one of package fsm's golden snapshots.
func golden(t *testing.T, name string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", "..", "..", "fsm", "testdata", "golden", name))
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func write(t *testing.T, path string, data []byte) {
	t.Helper()
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

// TestSnapshotCommandOutput compares the output of the commands with testdata/snapshot.txt.
func TestSnapshotCommandOutput(t *testing.T) {
	full := golden(t, "9-full.snapshot")
	newer := bytes.Clone(full)
	newer[11]++ // the stream's version
	files := map[string][]byte{
		"full": full, "reborn": golden(t, "9-reborn.snapshot"),
		"init": golden(t, "9-init.snapshot"), "text": []byte("a text and no snapshot"),
		"cut": full[:700], "newer": newer, "earlier": golden(t, "../development-build.snapshot"),
	}
	script, err := filepath.Abs(filepath.Join("testdata", "snapshot.txt"))
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	for name, data := range files {
		write(t, name, data)
	}
	datadriven.RunTest(t, script, func(t *testing.T, d *datadriven.TestData) string {
		code, stdout, stderr := skiff(t, strings.Fields(d.Input)...)
		return fmt.Sprintf("%s%sexit %d\n", stdout, stderr, code)
	})
}

// --overwrite must not replace a pipe, a device or a directory, not even through a symbolic link.
func TestSaveReplacesFilesOnly(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(unix.Mkfifo("pipe", 0o600), os.Mkdir("sub", 0o700),
		os.Symlink("pipe", "to-pipe"), os.Symlink("pipe", "new.tmp")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"pipe", "sub", "to-pipe", "new", os.DevNull} {
		code, _, stderr := skiff(t, "snapshot", "save", name, "--overwrite", "--controllers", "127.0.0.1:1")
		if code != exit.CodeUsage {
			t.Errorf("%s: exit %d: %s", name, code, stderr)
		}
	}
	if info, err := os.Lstat("pipe"); err != nil || info.Mode().IsRegular() {
		t.Errorf("the pipe is %v, %v", info, err)
	}
}

// TestVerifyFindsEveryDamage corrupts each byte of a snapshot in two ways, and truncates it at every length.
func TestVerifyFindsEveryDamage(t *testing.T) {
	sound := golden(t, "9-full.snapshot")
	t.Chdir(t.TempDir())
	const together = 200 // files for one run of the command
	var files []string
	cases := 0
	check := func() {
		code, stdout, stderr := skiff(t, append([]string{"snapshot", "verify"}, files...)...)
		if code != exit.CodeFailed || strings.Count(stdout, "at byte ") != len(files) ||
			!strings.Contains(stderr, fmt.Sprintf("%d of %[1]d snapshots are invalid", len(files))) {
			t.Errorf("exit %d\n%s%s", code, stdout, stderr)
		}
		cases, files = cases+len(files), nil
	}
	try := func(what string, data []byte) {
		write(t, what, data)
		if files = append(files, what); len(files) == together {
			check()
		}
	}
	for i := range sound {
		for _, mask := range []byte{0x01, 0xff} {
			damaged := bytes.Clone(sound)
			damaged[i] ^= mask
			try(fmt.Sprintf("byte-%d-xor-%#x", i, mask), damaged)
		}
		try(fmt.Sprintf("cut-to-%d-bytes", i), sound[:i])
	}
	try("a-byte-more", append(bytes.Clone(sound), 0))
	check()
	t.Logf("verify exits with 1 in all of %d cases of a file of %d bytes", cases, len(sound))
}
