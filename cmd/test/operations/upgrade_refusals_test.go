package operations

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/cmd/test/harness"
	"github.com/skiffmq/skiff/fsm"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// raiseCommand is the next step that a refused change of voters must name.
const raiseCommand = "skiff feature upgrade skiff.version=2"

// checkRefusals requests everything that must wait for the end of the upgrade. Either build may be the active
// controller.
func (u *rollingUpgrade) checkRefusals() {
	var old []string
	newBroker := ""
	for _, n := range u.Nodes() {
		if u.builds[n.Name] == u.previous {
			old = append(old, fmt.Sprint(n.ID))
		} else if n.Role == localcluster.Broker {
			newBroker = n.Addresses[0]
		}
	}
	if len(old) > 0 {
		u.mustRefuse(func(text string) bool { return namesOldNodes(text, old) }, "feature", "upgrade", "skiff.version=2")
	}
	hasNextStep := func(text string) bool {
		return strings.Contains(text, "exit status 78") && strings.Contains(text, raiseCommand)
	}
	u.mustRefuse(hasNextStep, "quorum", "add", u.spare.String())
	u.mustRefuse(hasNextStep, "quorum", "remove", "103", "--accept-no-margin")
	if newBroker != "" {
		u.mustRefuseRemoveRaftVoter(newBroker)
	}
	if change := u.membershipChange(); change != "" {
		u.t.Fatalf("a refused request had an effect: %s", change)
	}
}

// mustRefuse checks that a command fails as expected. It retries after other errors, such as a timeout.
func (u *rollingUpgrade) mustRefuse(expected func(text string) bool, args ...string) {
	u.t.Helper()
	harness.Eventually(u.t, patience, "the expected refusal", func() error {
		out, err := u.Skiff(args...)
		if err == nil {
			u.t.Fatalf("%v was not refused: %s", args, out)
		}
		if expected(err.Error()) {
			return nil
		}
		return err
	})
}

func (u *rollingUpgrade) mustRefuseRemoveRaftVoter(broker string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker))
	if err != nil {
		u.t.Fatal(err)
	}
	defer cl.Close()
	voter := u.statusAt(u.Controllers()[0])
	req := &kmsg.RemoveRaftVoterRequest{VoterID: voter.GetNodeId(), VoterDirectoryID: fsm.UUID(voter.GetDirectoryId())}
	u.eventually("RemoveRaftVoter is refused", func(ctx context.Context) error {
		resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
		if err == nil && (resp.ErrorCode != kerr.UnsupportedVersion.Code || !strings.Contains(*resp.ErrorMessage, raiseCommand)) {
			return fmt.Errorf("got error code %d, want UNSUPPORTED_VERSION with the next step", resp.ErrorCode)
		}
		return err
	})
}

// membershipChange describes a started or completed change of the three voters, or returns "".
func (u *rollingUpgrade) membershipChange() string {
	for _, address := range u.Controllers() {
		st := u.statusAt(address)
		pending := slices.ContainsFunc(st.GetMembership().GetMembers(), func(m *quorumv1.Member) bool {
			return m.GetLeaving() || m.GetNodeId() == u.spare.ID
		})
		if pending || len(st.GetVoters()) != 3 || len(st.GetLearners()) > 0 {
			return fmt.Sprint("a voter reports ", st)
		}
	}
	if plan := u.statusAt(u.spare.Address).GetPlan(); plan != nil {
		return fmt.Sprint("the spare node has the plan ", plan)
	}
	return ""
}

func (u *rollingUpgrade) statusAt(address string) (st *quorumv1.StatusResponse) {
	u.eventually(address+" responds", func(ctx context.Context) (err error) {
		st, err = u.quorum.AnyClusterStatus(ctx, address)
		return err
	})
	return st
}

var oldNode = regexp.MustCompile(`(?:node|broker) (\d+) runs a build that supports skiff.version from 1 to 1, not 2`)

// namesOldNodes reports whether a refusal names exactly these node ids, each with its build.
func namesOldNodes(refusal string, ids []string) bool {
	var named []string
	for _, match := range oldNode.FindAllStringSubmatch(refusal, -1) {
		named = append(named, match[1])
	}
	return slices.Equal(named, ids)
}

func TestRefusalMustNameExactlyTheOldNodes(t *testing.T) {
	const build = " runs a build that supports skiff.version from 1 to 1, not 2; "
	for refusal, want := range map[string]bool{
		"quorum node 101" + build + "broker 2" + build:                      true,
		"quorum node 101" + build:                                           false,
		"quorum node 101" + build + "broker 2" + build + "broker 3" + build: false,
		"this controller supports skiff.version from 1 to 1, not 2":         false,
	} {
		if got := namesOldNodes(refusal, []string{"101", "2"}); got != want {
			t.Errorf("%q: got %t, want %t", refusal, got, want)
		}
	}
}
