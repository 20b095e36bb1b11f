package identity

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// formatIn commits a plan in dir and returns the closed directory.
func formatIn(t *testing.T, dir string) *Directory {
	t.Helper()
	d := openIdentityIn(t, dir)
	defer d.Close()
	p := planFor(d)
	prepareOn(t, d, p)
	if refusal, err := d.Commit(p.ID); refusal != "" || err != nil {
		t.Fatalf("commit: %q, %v", refusal, err)
	}
	return d
}

func setAsideIn(t *testing.T, dir string) *RejoinPlan {
	t.Helper()
	p, err := PlanRejoin(dir, time.Unix(1e9, 0))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.SetAside(), p.Close()); err != nil {
		t.Fatal(err)
	}
	return p
}

func putFile(t *testing.T, dir, name, content string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRejoinKeepsTheOldIdentityAside(t *testing.T) {
	dir := t.TempDir()
	old := formatIn(t, dir)
	putFile(t, dir, "node.pem", "not a file of the node")
	p := setAsideIn(t, dir)
	if want := []string{keyFile, propertiesFile, raftstore.DirName, MetaFile}; !slices.Equal(p.Files, want) {
		t.Errorf("moved %v, want %v", p.Files, want)
	}
	if kept := openIdentityIn(t, filepath.Join(dir, p.Aside)); kept.Self() != old.Self() || !kept.Formatted() {
		t.Errorf("%s has node %s, want %s", p.Aside, kept.Self(), old.Self())
	}
	fresh := openIdentityIn(t, dir)
	if fresh.Self() == old.Self() || fresh.Formatted() || fresh.Rejoin().ClusterID != old.Plan().ClusterID {
		t.Errorf("after rejoin: node %s, %+v", fresh.Self(), fresh.Rejoin())
	}
	fresh.Close()
	if again := setAsideIn(t, dir); !again.Started || len(again.Files) > 0 {
		t.Errorf("the repetition moved %v", again.Files)
	}
	if formatIn(t, dir).Rejoin() != nil {
		t.Error("the rejoin file is left after the commit")
	}
	if second := setAsideIn(t, dir); second.Aside == p.Aside || second.Previous.Unix() != 1e9 {
		t.Errorf("a second rejoin in the same second uses %s, and dates the first to %s", second.Aside, second.Previous)
	}
}

func TestAbandonedPlanKeepsThePermissionToRejoin(t *testing.T) {
	dir := t.TempDir()
	formatIn(t, dir)
	setAsideIn(t, dir)
	d := openIdentityIn(t, dir)
	p := planFor(d)
	prepareOn(t, d, p)
	if refusal, err := d.Abandon(p.ID); refusal != "" || err != nil {
		t.Fatalf("abandon: %q, %v", refusal, err)
	}
	d.Close()
	if again := openIdentityIn(t, dir); again.Plan() != nil || again.Rejoin() == nil {
		t.Errorf("after a restart: plan %+v, rejoin %+v", again.Plan(), again.Rejoin())
	}
}

func TestRejoinMovesADamagedMetaFile(t *testing.T) {
	dir := t.TempDir()
	formatIn(t, dir)
	putFile(t, dir, MetaFile, "garbage")
	setAsideIn(t, dir)
	if d := openIdentityIn(t, dir); d.Formatted() || d.Rejoin() == nil {
		t.Error("the directory is not ready to join")
	}
}

func TestRejoinRefusesRunningNodesAndOtherDirectories(t *testing.T) {
	running, other := t.TempDir(), t.TempDir()
	openIdentityIn(t, running)
	putFile(t, other, MetaFile, "of a broker")
	for dir, want := range map[string]error{running: disk.ErrLocked, other: ErrNotQuorumDirectory} {
		if _, err := PlanRejoin(dir, time.Now()); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestMetaPropertiesFollowTheIdentity(t *testing.T) {
	dir := t.TempDir()
	expect := func(want string) {
		t.Helper()
		got, err := os.ReadFile(filepath.Join(dir, propertiesFile))
		if err != nil || strings.TrimPrefix(string(got), propertiesHeader) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	d := openIdentityIn(t, dir)
	d.Close()
	id := "directory.id=" + d.Self().Directory.String() + "\n"
	expect("version=0\nbroker.id=101\n" + id)
	expect("version=1\nnode.id=101\n" + id + "cluster.id=" + formatIn(t, dir).Plan().ClusterID + "\n")
	putFile(t, dir, propertiesFile, "written by Kafka")
	openIdentityIn(t, dir)
	expect("written by Kafka")
}
