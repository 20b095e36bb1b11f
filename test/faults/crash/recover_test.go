package crash_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/test/faults/crash"
)

// survivorDisk is the data directory of node n1, whose only peer is lost.
type survivorDisk struct {
	dir   string
	image *fsm.Image
}

func newSurvivorDisk(t *testing.T) survivorDisk {
	t.Helper()
	dir := t.TempDir()
	t.Run("old quorum", func(t *testing.T) { // its cleanup stops the nodes
		node := startNode(t, dir, "n1")
		startNode(t, dir, "n2")
		ctx, cancel := context.WithTimeout(t.Context(), creationTimeout)
		defer cancel()
		done, err := quorumCreation{nodes: 2, restore: true}.make(ctx, dir)
		if err != nil {
			t.Fatal(err)
		}
		awaitClaim(ctx, t, node, done)
	})
	state, err := raftstore.ReadDisk(filepath.Join(dir, "n1"))
	if err != nil {
		t.Fatal(err)
	}
	return survivorDisk{dir: filepath.Join(dir, "n1"), image: state.Image}
}

func (s survivorDisk) copyTo(t testing.TB, dir string) {
	t.Helper()
	closedPort := os.WriteFile(filepath.Join(dir, "n2."+addressFile), []byte("127.0.0.1:1"), 0o600)
	if err := errors.Join(closedPort, os.CopyFS(filepath.Join(dir, "n1"), os.DirFS(s.dir))); err != nil {
		t.Fatal(err)
	}
}

// findOldStore returns an error unless the whole old store is in its place, or in the directory for old stores.
func (s survivorDisk) findOldStore(dir string) error {
	moved, err := filepath.Glob(filepath.Join(dir, "n1", "before-recovery-*"))
	if err != nil {
		return err
	}
	for _, at := range append(moved, filepath.Join(dir, "n1")) {
		state, err := raftstore.ReadDisk(at)
		if err == nil && state.Trouble == nil && state.Image.Digest() == s.image.Digest() {
			return nil
		}
	}
	return fmt.Errorf("no store in %s has the old metadata", dir)
}

func recoverSurvivor(ctx context.Context, dir string) (bootstrap.Recovered, error) {
	return bootstrap.Recover(ctx, quorumCreation{nodes: 1}.voters(),
		bootstrap.Recovery{Lost: []int32{102}}, bootstrap.Options{Dial: dialNodes(dir)})
}

// check repeats the recovery. The old store must exist before and after that. completed is the result of the first
// attempt, or zero if that has failed.
func (s survivorDisk) check(t testing.TB, dir string, completed fsm.LineageID) {
	if err := s.findOldStore(dir); err != nil {
		t.Fatal(err)
	}
	node := startNode(t, dir, "n1")
	if img := node.Image(); !completed.IsZero() && (img == nil || img.Lineage().ID != completed) {
		t.Fatalf("the node has lost the completed recovery to lineage %s", completed)
	}
	ctx, cancel := context.WithTimeout(context.Background(), creationTimeout)
	defer cancel()
	done, err := recoverSurvivor(ctx, dir)
	if err != nil {
		t.Fatalf("the repeated command: %v", err)
	}
	awaitClaim(ctx, t, node, done.Result)
	ancestors := node.Image().Lineage().Ancestors
	want := (fsm.Ancestor{UUID: s.image.Lineage().ID.UUID, ForkOffset: s.image.NextOffset()})
	if ancestors[len(ancestors)-1] != want {
		t.Errorf("the new lineage continues %v, want %v", ancestors, want)
	}
	_, err = os.Stat(filepath.Join(dir, "n1", "recovery-"+done.PlanID.String()+".json"))
	if err := errors.Join(err, s.findOldStore(dir)); err != nil {
		t.Error(err)
	}
}

func TestRecoveryEndsWhereverTheSurvivorIsKilled(t *testing.T) {
	s := newSurvivorDisk(t)
	t.Run("the check finds a store that was deleted first", func(t *testing.T) {
		dir := t.TempDir()
		s.copyTo(t, dir)
		if err := errors.Join(s.findOldStore(dir), os.RemoveAll(filepath.Join(dir, "n1", raftstore.DirName))); err != nil {
			t.Fatal(err)
		}
		if s.findOldStore(dir) == nil {
			t.Error("the check passed")
		}
	})
	var first bootstrap.Recovered
	crash.Scenario{
		Prepare: s.copyTo,
		Command: func(dir string) *exec.Cmd { return process("node", dir, "n1") },
		Drive: func(ctx context.Context, t testing.TB, dir string) {
			var err error
			if first, err = recoverSurvivor(ctx, dir); err != nil {
				first = bootstrap.Recovered{}
			}
			if exit.CodeOf(err) == exit.CodeRefused {
				t.Errorf("the first attempt: %v", err)
			}
		},
		Check: func(t testing.TB, dir string, _ crash.Cut) { s.check(t, dir, first.Lineage) },
		Disk:  "n1", Patience: creationTimeout,
		Sample: []int{8}, // a run takes seconds, so kill only once for each system call
	}.Run(t)
}
