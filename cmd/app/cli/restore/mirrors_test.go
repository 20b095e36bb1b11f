package restore

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// The mirror runs in the snapshot.
func TestRestoreWarnsOfPausedMirrors(t *testing.T) {
	data, err := os.Open("../../../../fsm/testdata/golden/10-full.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	var done bootstrap.Restored
	if done.Before, err = fsm.ReadSnapshot(data); err == nil {
		done.After, err = fsm.StartLineage(done.Before, fsm.LineageParams{ClusterID: done.Before.ClusterID(), UUID: fsm.UUID{8}})
	}
	if err != nil {
		t.Fatal(err)
	}
	var stderr strings.Builder
	r := &restoring{session: &session.Session{Format: "json"}, voters: "101@h:1", stdout: io.Discard, stderr: &stderr}
	err = r.report("x", done)
	for _, want := range []string{"mirror old is paused", "1 topic read-only (copy)", "0 topics read-only (none)"} {
		if err != nil || !strings.Contains(stderr.String(), want) {
			t.Errorf("the report lacks %q (%v):\n%s", want, err, &stderr)
		}
	}
}

func TestRecoverWarnsOfPausedMirrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 1, nil)
		cl := c.Client()
		defer cl.Close()
		_, err := cl.CreateMirror(t.Context(), &controllerv1.CreateMirrorRequest{
			Mirror: &metadatav1.Mirror{Name: "old", SourceClusterId: "source", Topics: ".*", Paused: true},
		})
		if err != nil {
			t.Fatal(err)
		}
		var stderr strings.Builder
		r := &recovering{
			session: &session.Session{Dial: c.Net.Host("tool").Dial}, voters: "101@" + c.Nodes[0].Addr, stderr: &stderr,
		}
		if _, err := r.activate(t.Context(), bootstrap.Recovered{}); err != nil ||
			!strings.Contains(stderr.String(), "mirror old is paused") {
			t.Errorf("got %q: %v", &stderr, err)
		}
	})
}
