package quorum_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/active"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

func TestNewClusterUsesADigestThatEveryVoterCanRead(t *testing.T) {
	for older, want := range map[bool]fsm.DigestVersion{false: fsm.NewestDigest, true: 0} {
		t.Run(fmt.Sprintf("older voter %t", older), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
					if older && cfg.NodeID == 103 {
						quorum.ReportOlderBuild(cfg)
						cfg.Multiplier = 20 // so that a newer node wins the election
					}
				})
				if got := c.Active().Image().DigestVersion(); got != want {
					t.Errorf("digest version %d, want %d", got, want)
				}
			})
		})
	}
}

func TestFeatureUpgradeNeedsEveryVoterRegistered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := quorumtest.Start(t, 3, nil)
		c.Init()
		absent := c.Nodes[2]
		c.Crash(absent)
		upgrade := func() string {
			awaitRegistered(c)
			resp, _, err := active.Do(t.Context(), c.Active().Loop(), controller.UpdateFeatures, &controllerv1.UpdateFeaturesRequest{
				Updates: []*controllerv1.FeatureUpdate{{Name: fsm.FeatureELR, Level: 1, Type: controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE}},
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
