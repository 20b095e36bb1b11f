package restore

import (
	"bytes"
	"os"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/bootstrap"
)

// A dry run hides the ids that the real restore will generate, and shows the ids that are already fixed.
func TestRestoreDryRunHidesRandomIDs(t *testing.T) {
	data, err := os.Open(fullSnapshot)
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	before, err := fsm.ReadSnapshot(data)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		replace, resumed bool
		clusterID        string // cluster id in the result of the dry run
	}{"a new cluster": {clusterID: fsm.UUID{7}.String()},
		"in its place": {replace: true, clusterID: before.ClusterID()}, "a plan that is there": {
			resumed: true, clusterID: fsm.UUID{7}.String(),
		}} {
		after, err := fsm.StartLineage(before, fsm.LineageParams{ClusterID: c.clusterID, UUID: fsm.UUID{8}})
		if err != nil {
			t.Fatal(err)
		}
		var stdout, stderr bytes.Buffer
		r := &restoring{
			session: &session.Session{Format: "json"}, voters: "101@h:1",
			replace: c.replace, dryRun: true, stdout: &stdout, stderr: &stderr,
		}
		done := bootstrap.Restored{Before: before, After: after, Result: bootstrap.Result{
			ClusterID: c.clusterID, Lineage: after.Lineage().ID, Resumed: c.resumed,
		}}
		if err := r.report("x", done); err != nil {
			t.Fatal(err)
		}
		text := stdout.String() + stderr.String()
		for id, shown := range map[string]bool{
			after.Lineage().ID.UUID.String(): c.resumed, after.Digest().String(): c.resumed, c.clusterID: c.resumed || c.replace,
		} {
			if strings.Contains(text, id) != shown {
				t.Errorf("%s: %s is shown %t, want %t, in\n%s", name, id, !shown, shown, text)
			}
		}
	}
}
