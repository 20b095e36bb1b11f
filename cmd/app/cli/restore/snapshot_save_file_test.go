package restore

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"
)

const fullSnapshot = "../../../../fsm/testdata/golden/9-full.snapshot"

// A failed save leaves no new file, and does not change an existing one.
func TestFailedSaveLeavesNoFile(t *testing.T) {
	sound, err := os.ReadFile(fullSnapshot)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "x.snapshot")
	save := func(data []byte) error {
		sink, err := createSnapshot(path, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = sink.Write(data); err == nil {
			err = sink.commit()
		}
		if err := sink.abandon(); err != nil {
			t.Fatal(err)
		}
		return err
	}
	for cut := 0; cut < len(sound); cut += 13 {
		if save(sound[:cut]) == nil {
			t.Errorf("cut to %d bytes: no error", cut)
		}
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Fatalf("left %v, %v", entries, err)
	}
	for range 2 { // create the file, then replace it
		if err := save(sound); err != nil {
			t.Fatal(err)
		}
	}
	if save(sound[:100]) == nil {
		t.Error("a cut stream replaced a file")
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, sound) {
		t.Errorf("the old file is not what it was: %v", err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("left %v, %v", entries, err)
	}
	if _, err := createSnapshot(path, nil, false); err == nil {
		t.Error("a file was replaced without overwrite")
	}
}

func TestSaveKeepsASymbolicLinkAndReplacesItsFile(t *testing.T) {
	full, err := os.ReadFile(fullSnapshot)
	t.Chdir(t.TempDir())
	if err := errors.Join(err, os.Symlink("file", "to-file"), os.WriteFile("file", []byte("old"), 0o600)); err != nil {
		t.Fatal(err)
	}
	sink, err := createSnapshot("to-file", io.Discard, true)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := sink.Write(full); err != nil {
		t.Fatal(err)
	}
	if err := sink.commit(); err != nil {
		t.Fatal(err)
	}
	now, err := os.ReadFile("file")
	if link, notLink := os.Readlink("to-file"); err != nil || notLink != nil || link != "file" || !bytes.Equal(now, full) {
		t.Errorf("the link leads to %q, %v; the file has %d bytes, %v", link, notLink, len(now), err)
	}
}
