package operations

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/test/harness"
)

// raiseToLevel2 is the next step that a refused change of voters must name.
const raiseToLevel2 = "skiff feature upgrade skiff.version=2"

// levelOneCluster has upgraded its binaries, but not its level.
type levelOneCluster struct {
	*mixedCluster
	quorum *client.Client
	// spare is an empty node. It can join only after the level is raised.
	spare *harness.Quorumd
}

func TestVotersChangeOnlyFromLevel2(t *testing.T) {
	previous := harness.PreviousBinary(t) // this build does not create clusters of level 1
	t.Parallel()
	old := harness.Start(t, harness.Options{Brokers: 1, Level: fsm.Level1, Binary: previous})
	old.Stop()
	cluster := harness.Start(t, harness.Options{Dir: old.Dir()})
	quorum, err := client.New(client.Config{Controllers: cluster.Controllers()})
	if err != nil {
		t.Fatal(err)
	}
	defer quorum.Close()
	c := &levelOneCluster{mixedCluster: &mixedCluster{Cluster: cluster, t: t}, quorum: quorum, spare: harness.StartQuorumd(t, 104)}
	hasNextStep := func(text string) bool {
		return strings.Contains(text, "exit status 78") && strings.Contains(text, raiseToLevel2)
	}
	c.mustRefuse(hasNextStep, "quorum", "add", c.spare.String())
	c.mustRefuse(hasNextStep, "quorum", "remove", "103", "--accept-no-margin")
	c.mustRefuseRemoveRaftVoter()
	if change := c.membershipChange(); change != "" {
		t.Fatalf("a refused request had an effect: %s", change)
	}

	c.retry(strings.Fields(raiseToLevel2)[1:]...)
	c.retry("quorum", "add", c.spare.String())
	if c.membershipChange() == "" {
		t.Error("membershipChange does not report the new voter")
	}
	c.retry("feature", "upgrade", fmt.Sprintf("%s=%d", fsm.FeatureVersion, fsm.NewestLevel))
}

func (c *levelOneCluster) mustRefuseRemoveRaftVoter() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.BootstrapServers()...))
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	voter := c.statusAt(c.Controllers()[0])
	req := &kmsg.RemoveRaftVoterRequest{VoterID: voter.GetNodeId(), VoterDirectoryID: fsm.UUID(voter.GetDirectoryId())}
	c.eventually("RemoveRaftVoter is refused", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
		if err == nil && (resp.ErrorCode != kerr.UnsupportedVersion.Code || !strings.Contains(*resp.ErrorMessage, raiseToLevel2)) {
			return fmt.Errorf("got error code %d, want UNSUPPORTED_VERSION with the next step", resp.ErrorCode)
		}
		return err
	})
}

// membershipChange describes a started or completed change of the three voters, or returns "".
func (c *levelOneCluster) membershipChange() string {
	for _, address := range c.Controllers() {
		st := c.statusAt(address)
		pending := slices.ContainsFunc(st.GetMembership().GetMembers(), func(m *quorumv1.Member) bool {
			return m.GetLeaving() || m.GetNodeId() == c.spare.ID
		})
		if pending || len(st.GetVoters()) != 3 || len(st.GetLearners()) > 0 {
			return fmt.Sprint("a voter reports ", st)
		}
	}
	if plan := c.statusAt(c.spare.Address).GetPlan(); plan != nil {
		return fmt.Sprint("the spare node has the plan ", plan)
	}
	return ""
}

func (c *levelOneCluster) statusAt(address string) (st *quorumv1.StatusResponse) {
	c.eventually(address+" responds", func(ctx context.Context) (err error) {
		st, err = c.quorum.AnyClusterStatus(ctx, address)
		return err
	})
	return st
}
