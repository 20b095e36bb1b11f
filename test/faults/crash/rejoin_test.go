package crash_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/cmd/app/cli"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/test/faults/crash"
)

func init() {
	work["rejoin"] = func(args []string) error { return errors.Join(runRejoin(args[0]), commitJoinPlan(args[0])) }
}

func runRejoin(dir string) error {
	var said bytes.Buffer
	if code := cli.Main([]string{"quorum", "rejoin", "--data-dir", dir, "--force"}, io.Discard, &said); code != 0 {
		return fmt.Errorf("exit code %d: %s", code, &said)
	}
	return nil
}

// commitJoinPlan opens the directory as a starting node does, and formats it as the active controller does.
func commitJoinPlan(dir string) error {
	logger := hclog.NewNullLogger()
	d, err := identity.Open(identity.Config{NodeID: followerID, DataDir: dir, Logger: logger, StoreLogger: logger})
	if err != nil {
		return err
	}
	defer d.Close()
	own, other := d.Self().Directory.String(), fsm.UUID{1}.String()
	refusal, err := d.Prepare(identity.Plan{
		ID: own, ClusterID: other, Lineage: identity.Lineage{Number: 1, UUID: other}, Level: fsm.FirstLevel,
		Voters: []identity.Voter{{NodeID: 101, DirectoryID: other, Address: "127.0.0.1:1"}},
		Join:   &identity.Voter{NodeID: followerID, DirectoryID: own, Address: "127.0.0.1:2"},
	})
	if err == nil && refusal == "" {
		refusal, err = d.Commit(own)
	}
	if refusal != "" {
		return errors.New(refusal)
	}
	return err
}

// formatAndCopy formats dir and returns a copy of it.
func formatAndCopy(t testing.TB, dir string) string {
	t.Helper()
	original := t.TempDir()
	if err := errors.Join(commitJoinPlan(dir), os.CopyFS(original, os.DirFS(dir))); err != nil {
		t.Fatal(err)
	}
	return original
}

// checkSetAside returns an error unless dir has one aside directory, and that has every file of the original.
func checkSetAside(dir, original string) error {
	aside, err := filepath.Glob(filepath.Join(dir, "aside-*"))
	if len(aside) != 1 {
		return errors.Join(fmt.Errorf("found %v, want one aside directory", aside), err)
	}
	return fs.WalkDir(os.DirFS(original), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == disk.LockFile {
			return err
		}
		return checkSameFile(original, aside[0], name)
	})
}

func checkSameFile(dirA, dirB, name string) error {
	a, errA := os.ReadFile(filepath.Join(dirA, name))
	b, errB := os.ReadFile(filepath.Join(dirB, name))
	if err := errors.Join(errA, errB); err != nil || bytes.Equal(a, b) {
		return err
	}
	return fmt.Errorf("%s has changed", name)
}

// The process sets its directory aside and accepts a join plan. After any kill, both the next start and the repeated
// command must lead to a new identity, with the old files complete.
func TestRejoinKeepsTheOldFilesWhereverItIsKilled(t *testing.T) {
	var original string
	finish := func(t testing.TB, dir string, startFirst bool) {
		var err error
		if startFirst {
			err = commitJoinPlan(dir)
		}
		if checkSameFile(original, dir, identity.MetaFile) == nil { // the node still has its old identity
			err = errors.Join(err, runRejoin(dir))
		}
		if err := errors.Join(err, commitJoinPlan(dir), checkSetAside(dir, original)); err != nil {
			t.Fatal(err)
		}
		node, stop := start(t, followerID, dir, listen(t, "127.0.0.1:0"))
		defer stop()
		if !node.Status().Formatted || checkSameFile(original, dir, identity.MetaFile) == nil {
			t.Error("the node does not run with a new identity")
		}
	}
	crash.Scenario{
		Prepare: func(t testing.TB, dir string) { original = formatAndCopy(t, dir) },
		Command: func(dir string) *exec.Cmd { return process("rejoin", dir) },
		Check: func(t testing.TB, dir string, at crash.Cut) {
			if err := checkSetAside(dir, original); err != nil && at == (crash.Cut{}) {
				t.Fatalf("after the command has succeeded: %v", err)
			}
			twin := t.TempDir()
			if err := os.CopyFS(twin, os.DirFS(dir)); err != nil {
				t.Fatal(err)
			}
			finish(t, dir, true)
			finish(t, twin, false)
		},
		Disk: "*",
	}.Run(t)
}

func TestRejoinCheckFindsLostFiles(t *testing.T) {
	dir := t.TempDir()
	original := formatAndCopy(t, dir)
	if err := errors.Join(os.RemoveAll(filepath.Join(dir, raftstore.DirName)), runRejoin(dir)); err != nil {
		t.Fatal(err)
	}
	if checkSetAside(dir, original) == nil {
		t.Error("the check accepts a rejoin that has deleted the store first")
	}
}
