package quorum_test

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func initAtLevel(t *testing.T, c *quorumtest.Cluster, level int32) error {
	opts := c.BootstrapOptions()
	opts.Level = level
	_, err := bootstrap.Init(t.Context(), c.Voters(), opts)
	return err
}

// raiseLevel requests level 2 and returns the refusal, or "".
func raiseLevel(t *testing.T, c *quorumtest.Cluster, without ...int32) string {
	t.Helper()
	awaitRegistered(c)
	c.Await("an active controller", func() bool { return c.Active() != nil })
	resp, _, err := active.Do(t.Context(), c.Active().Loop(), controller.UpdateFeatures, &controllerv1.UpdateFeaturesRequest{
		Updates: []*controllerv1.FeatureUpdate{{Name: fsm.FeatureVersion, Level: fsm.Level2, Type: controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE}},
		Without: without,
	}, nil, fsm.UUID{})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetFeatures()[0].GetError().GetMessage()
}

func awaitMetaVersion(c *quorumtest.Cluster, want uint32) {
	c.Await("the version of every meta file", func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *quorumtest.Node) bool {
			version, _, err := disk.ReadSealed(filepath.Join(n.Dir, identity.MetaFile), "SKQM", 1<<20)
			return err != nil || version != want
		})
	})
}

func TestNothingAboveTheLevelIsWritten(t *testing.T) {
	t.Parallel()
	// This decision has a planted fault: it does not check the level.
	careless := func(_ *fsm.Image, env *controller.Env, r *metadatav1.QuorumVoter) controller.Decision[struct{}] {
		records := []*metadatav1.Record{{Kind: &metadatav1.Record_QuorumVoter{QuorumVoter: r}}}
		return controller.Decision[struct{}]{Batches: []*metadatav1.Batch{{TimeMs: env.Now.UnixMilli(), Records: records}}}
	}
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 1, nil)
		if err := initAtLevel(t, c, fsm.Level1); err != nil {
			t.Fatal(err)
		}
		awaitRegistered(c)
		c.Await("an active controller", func() bool { return c.Active() != nil })
		write := func() error {
			_, _, err := active.Do(t.Context(), c.Active().Loop(), careless, &metadatav1.QuorumVoter{NodeId: 109}, nil, fsm.UUID{})
			return err
		}
		if err := write(); err == nil || !strings.Contains(err.Error(), "skiff feature upgrade skiff.version=2") || c.Active().Image().NumQuorumVoters() != 0 {
			t.Fatalf("at level 1: %v, want a refusal that names the command", err)
		}
		if refusal, err := raiseLevel(t, c), write(); refusal != "" || err != nil {
			t.Errorf("at level 2: %s %v", refusal, err)
		}
	})
}

func TestLevelIsRaisedWithoutADeadVoter(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		if err := initAtLevel(t, c, fsm.Level1); err != nil {
			t.Fatal(err)
		}
		dead := c.Nodes[2]
		c.Crash(dead)
		if got := raiseLevel(t, c, dead.ID); !strings.Contains(got, "103 cannot be left out") {
			t.Fatalf("right after the crash: %q", got)
		}
		time.Sleep(70 * time.Second)
		if got := raiseLevel(t, c); !strings.Contains(got, "--without 103") {
			t.Fatalf("with all voters: %q", got)
		}
		awaitMetaVersion(c, 1)
		if got := raiseLevel(t, c, dead.ID); got != "" {
			t.Fatalf("after a minute: %q", got)
		}
		c.Start(dead)
		awaitMetaVersion(c, 3)
	})
}
