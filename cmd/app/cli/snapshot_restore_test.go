package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

// brokenSnapshot is well-formed, but violates I7: a fenced broker leads a partition.
const brokenSnapshot = "testdata/fenced-leader.snapshot"

// restoreOf runs a restore against an unreachable node, to test the checks that come before any request.
func restoreOf(t *testing.T, path string, flags ...string) (code int, stderr string) {
	t.Helper()
	args := append([]string{"snapshot", "restore", path, "--voters", "101@127.0.0.1:1", "--timeout", "300ms"}, flags...)
	code, stdout, stderr := skiff(t, args...)
	if stdout != "" {
		t.Errorf("%q printed %q", args, stdout)
	}
	return code, stderr
}

func TestRestoreRepairsOnlyOnRequest(t *testing.T) {
	code, stderr := restoreOf(t, brokenSnapshot)
	for _, words := range []string{"I7:", "rule forget-isr would change", "nothing was changed", "--repair forget-isr"} {
		if code != exit.CodeFailed || !strings.Contains(stderr, words) {
			t.Errorf("exit %d, want 1 and %q in:\n%s", code, words, stderr)
		}
	}
	code, stderr = restoreOf(t, brokenSnapshot, "--repair", "drop-topics")
	if code != exit.CodeFailed || !strings.Contains(stderr, "do not suffice") {
		t.Errorf("the wrong rule: exit %d:\n%s", code, stderr)
	}
	if code, stderr = restoreOf(t, brokenSnapshot, "--repair", "nonsense"); code != exit.CodeUsage {
		t.Errorf("no rule: exit %d:\n%s", code, stderr)
	}
	code, stderr = restoreOf(t, brokenSnapshot, "--repair", "forget-isr")
	if code != exit.CodeFailed || !strings.Contains(stderr, "repaired with forget-isr") ||
		!strings.Contains(stderr, "waiting for 1 of 1 nodes") {
		t.Errorf("the right rule: exit %d:\n%s", code, stderr)
	}
}

// A truncated, corrupt or too new file is rejected before any node is contacted.
func TestRestoreValidatesTheFileFirst(t *testing.T) {
	sound, err := os.ReadFile(soundSnapshot(t))
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(sound)
	flipped[len(flipped)/2] ^= 1
	newer := bytes.Clone(sound)
	newer[11] = 9 // the version, docs/internals/formats/snapshot.md
	for name, c := range map[string]struct {
		data []byte
		says string
	}{
		"cut": {sound[:len(sound)-1], "not a valid snapshot"}, "flipped": {flipped, "not a valid snapshot"},
		"newer": {newer, "nothing was touched"}, "empty": {nil, "not a valid snapshot"},
	} {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, c.data, 0o600); err != nil {
			t.Fatal(err)
		}
		code, stderr := restoreOf(t, path)
		if code != exit.CodeFailed || !strings.Contains(stderr, c.says) || strings.Contains(stderr, "waiting for") {
			t.Errorf("%s: exit %d:\n%s", name, code, stderr)
		}
	}
}

func TestRestoreRefusesContradictoryFlags(t *testing.T) {
	path := soundSnapshot(t)
	for _, flags := range [][]string{
		{"--replace", "--cluster-id", fsm.UUID{7}.String()}, {"--voters", "nonsense"}, {"--voters", "101@a:1,101@b:1"},
	} {
		if code, stderr := restoreOf(t, path, flags...); code != exit.CodeUsage || strings.Contains(stderr, "waiting for") {
			t.Errorf("%q: exit %d:\n%s", flags, code, stderr)
		}
	}
	if code, stderr := restoreOf(t, path, "--witness", "nowhere"); code != exit.CodeFailed ||
		!strings.Contains(stderr, "witness nowhere") {
		t.Errorf("exit %d:\n%s", code, stderr)
	}
}

// A snapshot may contain entries that were never committed.
// They raise a restore's offsets, but prove nothing to a recovery.
func TestOnlyARestoreTakesASnapshotAsAWitness(t *testing.T) {
	path := soundSnapshot(t)
	if _, stderr := restoreOf(t, path, "--witness", path); !strings.Contains(stderr, "controller epoch") ||
		!strings.Contains(stderr, "waiting for") {
		t.Errorf("the restore did not read the witness:\n%s", stderr)
	}
	code, _, stderr := skiff(t, "quorum", "recover", "--voters",
		"101@127.0.0.1:1", "--timeout", "300ms", "--witness", path)
	if code != exit.CodeFailed || !strings.Contains(stderr, "is not a directory") {
		t.Errorf("the recovery exits with %d, want 1 and a refused witness:\n%s", code, stderr)
	}
}

// soundSnapshot writes a valid snapshot and returns its path.
func soundSnapshot(t *testing.T) string {
	t.Helper()
	f, err := os.Open(brokenSnapshot)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	img, err := fsm.ReadSnapshotUnchecked(f)
	if err != nil {
		t.Fatal(err)
	}
	if img, err = fsm.Repair(img, fsm.RepairForgetISR); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := fsm.WriteSnapshot(img, &out); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(t.TempDir(), "sound.snapshot")
	if err := os.WriteFile(path, out.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
