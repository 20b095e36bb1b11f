package quorum_test

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestNewClusterUsesTheNewestDigestWhileAVoterIsDown(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		c.Init()
		c.Crash(c.Nodes[2])
		c.Await("an active controller", func() bool { return c.Active() != nil })
		if got := c.Active().Image().DigestVersion(); got != fsm.NewestDigest {
			t.Errorf("digest version %d, want %d", got, fsm.NewestDigest)
		}
	})
}

func TestFeatureUpgradeNeedsEveryVoterRegistered(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		if err := initAtLevel(t, c, fsm.Level2); err != nil {
			t.Fatal(err)
		}
		absent := c.Nodes[2]
		c.Crash(absent)
		upgrade := func() string {
			awaitRegistered(c)
			resp, _, err := active.Do(t.Context(), c.Active().Loop(), controller.UpdateFeatures, &controllerv1.UpdateFeaturesRequest{
				Updates: []*controllerv1.FeatureUpdate{{Name: fsm.FeatureVersion, Level: fsm.NewestLevel, Type: controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE}},
			}, nil, fsm.UUID{})
			if err != nil {
				t.Fatal(err)
			}
			return resp.GetFeatures()[0].GetError().GetMessage()
		}
		if got := upgrade(); !strings.Contains(got, "quorum node 103") {
			t.Errorf("upgrade without node 103: error %q, want one that names the node", got)
		}
		c.Start(absent)
		if got := upgrade(); got != "" {
			t.Errorf("upgrade with all voters: %s", got)
		}
	})
}
