package quorum_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/leveltest"
	"github.com/skiffmq/skiff/internal/disk"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/identity"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func initAtFirstLevel(t *testing.T, c *quorumtest.Cluster) error {
	opts := c.BootstrapOptions()
	opts.Level = fsm.FirstLevel
	_, err := bootstrap.Init(t.Context(), c.Voters(), opts)
	return err
}

// raiseLevel requests the newest level and returns the refusal, or "".
func raiseLevel(t *testing.T, c *quorumtest.Cluster) string {
	t.Helper()
	awaitRegistered(c)
	c.Await("an active controller", func() bool { return c.Active() != nil })
	resp, _, err := active.Do(t.Context(), c.Active().Loop(),
		controller.UpdateFeatures, &controllerv1.UpdateFeaturesRequest{
			Updates: []*controllerv1.FeatureUpdate{
				{
					Name: fsm.FeatureVersion, Level: fsm.NewestLevel, Type: controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE,
				},
			},
		}, nil, fsm.UUID{})
	if err != nil {
		t.Fatal(err)
	}
	return resp.GetFeatures()[0].GetError().GetMessage()
}

func awaitStoredLevel(c *quorumtest.Cluster, want int32) {
	c.Await("the level in every meta file", func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *quorumtest.Node) bool {
			_, payload, err := disk.ReadSealed(filepath.Join(n.Dir, identity.MetaFile), "SKQM", 1<<20)
			return err != nil || !strings.Contains(string(payload), fmt.Sprintf(`"level": %d`, want))
		})
	})
}

func TestNothingAboveTheLevelIsWritten(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 1, nil)
		if err := initAtFirstLevel(t, c); err != nil {
			t.Fatal(err)
		}
		awaitRegistered(c)
		c.Await("an active controller", func() bool { return c.Active() != nil })
		write := func() error {
			_, _, err := active.Do(t.Context(), c.Active().Loop(), controller.DenyCertificate,
				&controllerv1.DenyCertificateRequest{Denial: &metadatav1.DeniedCertificate{Name: "User:eve"}}, nil, fsm.UUID{})
			return err
		}
		if err := write(); err == nil || !strings.Contains(err.Error(), "skiff feature upgrade skiff.version=5") ||
			c.Active().Image().NumDenials() != 0 {
			t.Fatalf("at the first level: %v, want a refusal that names the command", err)
		}
		if refusal, err := raiseLevel(t, c), write(); refusal != "" || err != nil {
			t.Errorf("at the next level: %s %v", refusal, err)
		}
	})
}

func TestFeatureUpgradeNeedsEveryVoterRegistered(t *testing.T) {
	t.Cleanup(leveltest.MakeUpNextLevel())
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		if err := initAtFirstLevel(t, c); err != nil {
			t.Fatal(err)
		}
		dead := c.Nodes[2]
		c.Crash(dead)
		if got := raiseLevel(t, c); !strings.Contains(got, "quorum node 103") {
			t.Fatalf("without node 103: %q, want a refusal that names it", got)
		}
		c.Start(dead)
		if got := raiseLevel(t, c); got != "" {
			t.Fatalf("with all voters: %q", got)
		}
		awaitStoredLevel(c, fsm.NewestLevel)
	})
}
