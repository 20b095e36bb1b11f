package identity

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

func testConfig(dir string) Config {
	logger := hclog.NewNullLogger()
	return Config{NodeID: 101, DataDir: dir, Logger: logger, StoreLogger: logger}
}

func openIdentityIn(t *testing.T, dir string) *Directory {
	t.Helper()
	id, err := Open(testConfig(dir))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { id.Close() })
	return id
}

// planFor returns a plan with the directory as its only voter.
func planFor(id *Directory) Plan {
	p := testPlan()
	p.Voters[0] = Voter{NodeID: id.meta.NodeID, DirectoryID: id.meta.Directory.String(), Address: "a:9093"}
	return *p
}

func prepareOn(t *testing.T, id *Directory, p Plan) {
	t.Helper()
	if refusal, err := id.Prepare(p); refusal != "" || err != nil {
		t.Fatalf("prepare: %q, %v", refusal, err)
	}
}

func TestDirectoryKeepsItsUUID(t *testing.T) {
	dir := t.TempDir()
	id := openIdentityIn(t, dir)
	first := id.meta.Directory
	id.Close()
	if again := openIdentityIn(t, dir); again.meta.Directory != first || again.meta.formatted() {
		t.Errorf("directory %s, then %s", first, again.meta.Directory)
	}
}

func TestDirectoryHasOneOwner(t *testing.T) {
	dir := t.TempDir()
	openIdentityIn(t, dir)
	if _, err := Open(testConfig(dir)); !errors.Is(err, disk.ErrLocked) {
		t.Errorf("%v", err)
	}
}

// Once a commit has started, the next Open completes it.
func TestCommitIsCompletedFromEveryCrashPoint(t *testing.T) {
	crashes := map[string]func(id *Directory) error{
		"plan marked": func(*Directory) error { return nil },
		"raft directory half made": func(id *Directory) error {
			return errors.Join(os.MkdirAll(id.raftDir(), 0o755),
				os.WriteFile(filepath.Join(id.raftDir(), "raft.db"), []byte("torn"), 0o600))
		},
		"store made": func(id *Directory) error {
			pin := raftstore.Pin{UUID: fsm.RandomUUID(rand.Reader), Format: raftstore.Format}
			return errors.Join(id.plan.Plan.createStore(id.cfg.DataDir, pin, hclog.NewNullLogger()),
				os.RemoveAll(filepath.Join(id.raftDir(), "snapshots")))
		},
		"snapshot made": func(id *Directory) error {
			pin := raftstore.Pin{UUID: fsm.RandomUUID(rand.Reader), Format: raftstore.Format}
			return id.plan.Plan.createStore(id.cfg.DataDir, pin, hclog.NewNullLogger())
		},
		"meta written": func(id *Directory) error {
			pin := raftstore.Pin{UUID: fsm.RandomUUID(rand.Reader), Format: raftstore.Format}
			m := id.meta
			m.Plan, m.Store = &id.plan.Plan, pin
			return errors.Join(m.Plan.createStore(id.cfg.DataDir, pin, hclog.NewNullLogger()), m.save(id.cfg.DataDir))
		},
	}
	for name, crash := range crashes {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			id := openIdentityIn(t, dir)
			p := planFor(id)
			prepareOn(t, id, p)
			id.plan.Committing = true
			if err := errors.Join(id.plan.save(dir), crash(id)); err != nil {
				t.Fatal(err)
			}
			id.Close()

			again := openIdentityIn(t, dir)
			if !again.meta.formatted() || !again.meta.Plan.equal(&p) {
				t.Fatalf("meta %+v", again.meta)
			}
			if _, err := os.Stat(filepath.Join(dir, planFile)); !os.IsNotExist(err) {
				t.Errorf("the plan file is still there: %v", err)
			}
			checkStore(t, again)
		})
	}
}

func checkStore(t *testing.T, id *Directory) {
	t.Helper()
	logger := hclog.NewNullLogger()
	store, err := raftstore.Open(raftstore.Options{DataDir: id.cfg.DataDir, Pin: id.meta.Store})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	snaps, err := raftstore.OpenSnapshots(id.cfg.DataDir, logger)
	if err != nil {
		t.Fatal(err)
	}
	if state, err := store.Preflight(snaps, id.meta.self(), logger); err != nil || state.LastIndex != 1 {
		t.Errorf("%+v, %v", state, err)
	}
}

func TestPreparedPlanGivesWayAndCommittedOneDoesNot(t *testing.T) {
	id := openIdentityIn(t, t.TempDir())
	first, second := planFor(id), planFor(id)
	prepareOn(t, id, first)
	prepareOn(t, id, second)
	if refusal, err := id.Commit(first.ID); refusal == "" || err != nil {
		t.Errorf("a plan that was replaced was committed: %v", err)
	}
	if refusal, err := id.Commit(second.ID); refusal != "" || err != nil {
		t.Fatalf("%q, %v", refusal, err)
	}
	prepareOn(t, id, second) // Prepare is idempotent
	if refusal, err := id.Prepare(first); !strings.Contains(refusal, first.ID) ||
		!strings.Contains(refusal, second.ID) || err != nil {
		t.Errorf("%q, %v; want both plans named", refusal, err)
	}
	if refusal, err := id.Commit(second.ID); refusal != "" || err != nil {
		t.Errorf("%q, %v", refusal, err)
	}
}

func TestPlanForAnotherDirectoryIsRefused(t *testing.T) {
	id := openIdentityIn(t, t.TempDir())
	p := planFor(id)
	p.Voters[0].DirectoryID = fsm.RandomUUID(rand.Reader).String()
	if refusal, err := id.Prepare(p); !strings.Contains(refusal, id.meta.Directory.String()) || err != nil {
		t.Errorf("%q, %v", refusal, err)
	}
	if refusal, err := id.Commit(p.ID); refusal == "" || err != nil {
		t.Errorf("%q, %v", refusal, err)
	}
}

// The error must have exit code 78, the file, both values and a next step.
func TestWrongDirectoryIsRefusedWithBothValues(t *testing.T) {
	cases := map[string]struct {
		change func(t *testing.T, cfg *Config)
		says   []string
	}{
		"another node's volume": {func(_ *testing.T, c *Config) { c.NodeID = 102 }, []string{"meta", "101", "102"}},
		"no meta": {func(t *testing.T, c *Config) {
			if err := os.Remove(filepath.Join(c.DataDir, MetaFile)); err != nil {
				t.Fatal(err)
			}
		}, []string{"meta", "raft"}},
		"damaged meta": {func(t *testing.T, c *Config) {
			if err := os.Truncate(filepath.Join(c.DataDir, MetaFile), 40); err != nil {
				t.Fatal(err)
			}
		}, []string{"meta"}},
		"empty meta": {func(t *testing.T, c *Config) {
			if err := os.Truncate(filepath.Join(c.DataDir, MetaFile), 0); err != nil {
				t.Fatal(err)
			}
		}, []string{"meta"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			dir, _ := formattedDir(t)
			cfg := testConfig(dir)
			c.change(t, &cfg)
			before, _ := os.ReadFile(filepath.Join(dir, MetaFile))
			_, err := Open(cfg)
			var stop *exit.Error
			if !errors.As(err, &stop) || stop.Code != exit.CodeRefused || stop.Fix == "" {
				t.Fatalf("%v, want exit code 78 with a fix", err)
			}
			for _, w := range c.says {
				if !strings.Contains(stop.Cause, w) {
					t.Errorf("%q does not say %q", stop.Cause, w)
				}
			}
			if after, _ := os.ReadFile(filepath.Join(dir, MetaFile)); string(after) != string(before) {
				t.Error("the refusal changed the file")
			}
		})
	}
}

func TestNodeIDMayBeCorrectedBeforeInit(t *testing.T) {
	dir := t.TempDir()
	id := openIdentityIn(t, dir)
	id.Close()
	cfg := testConfig(dir)
	cfg.NodeID = 102
	again, err := Open(cfg)
	if err != nil || again.meta.NodeID != 102 || again.meta.Directory != id.meta.Directory {
		t.Fatalf("%v", err)
	}
	prepareOn(t, again, planFor(again))
	again.Close()
	if _, err := Open(testConfig(dir)); err == nil {
		t.Error("node 101 opened a directory whose plan is for node 102")
	}
}

func (d *Directory) raftDir() string {
	return filepath.Join(d.cfg.DataDir, raftstore.DirName)
}

func testPlan() *Plan {
	directory := fsm.RandomUUID(rand.Reader)
	return &Plan{
		ID: fsm.RandomUUID(rand.Reader).String(), ClusterID: fsm.RandomUUID(rand.Reader).String(),
		Lineage: Lineage{Number: 1, UUID: fsm.RandomUUID(rand.Reader).String()},
		Voters:  []Voter{{NodeID: 101, DirectoryID: directory.String(), Address: "a:9093"}},
	}
}

func formattedDir(t *testing.T) (string, Plan) {
	dir := t.TempDir()
	id := openIdentityIn(t, dir)
	p := planFor(id)
	prepareOn(t, id, p)
	if refusal, err := id.Commit(p.ID); refusal != "" || err != nil {
		t.Fatalf("%q, %v", refusal, err)
	}
	id.Close()
	return dir, p
}
