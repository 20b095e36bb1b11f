package command

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// dryRunTransfer gives real nodes time to notice a fault, and returns the decision of `transfer --dry-run`.
func dryRunTransfer(t *testing.T, c *quorumtest.Cluster, to int32) (int32, error) {
	t.Helper()
	time.Sleep(15 * time.Second)
	var addresses []string
	for _, n := range c.Nodes {
		addresses = append(addresses, n.Addr)
	}
	tool := c.Client()
	defer tool.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	return fetchQuorumStatus(ctx, tool, addresses).transferCandidate(to)
}

func TestTransferDryRunAcceptsOnlyAHealthyVoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := quorumtest.New(t, 3, nil)
		others := c.Others(c.Active())
		faulty, healthy := others[0], others[1]
		refuse := func(what string, to int32) {
			t.Helper()
			if _, err := dryRunTransfer(t, c, to); !strings.Contains(fmt.Sprint(err), fmt.Sprintf("node %d is not a healthy voter", to)) {
				t.Errorf("%s: got %v, want a refusal", what, err)
			}
		}
		refuse("unknown", 999)
		c.Isolate(faulty)
		refuse("cut off", faulty.ID)
		c.Crash(faulty)
		c.Heal(faulty)
		refuse("dead", faulty.ID)
		for _, to := range []int32{-1, healthy.ID} {
			if got, err := dryRunTransfer(t, c, to); got != healthy.ID || err != nil {
				t.Errorf("--to %d: got %d, %v, want %d", to, got, err, healthy.ID)
			}
		}
	})
}

func TestTransferDryRunRefusesAFollowerThatCannotLead(t *testing.T) {
	for name, s := range map[string]quorumStatus{
		"learner": {Nodes: []nodeStatus{{ID: 102, State: "Follower", Role: "learner"}}},
		"frozen":  {Nodes: []nodeStatus{{ID: 102, State: "Follower", Role: "voter", Frozen: true}}},
		"behind":  {Nodes: []nodeStatus{{ID: 102, State: "Follower", Role: "voter"}}, Tolerance: &voterSet{Healthy: []int32{101}}},
	} {
		for to, want := range map[int32]string{102: "node 102 is not a healthy voter", -1: "no other voter is healthy"} {
			if _, err := s.transferCandidate(to); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s, --to %d: got %v, want %q", name, to, err, want)
			}
		}
	}
}
