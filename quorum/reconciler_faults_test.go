package quorum_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

var membershipSeeds = flag.Uint64("membership-seeds", 1, "number of runs of TestMembersChangeUnderFaults")

// Each run adds, replaces and removes nodes, the leader included, with a fault in the middle of every change.
func TestMembersChangeUnderFaults(t *testing.T) {
	for seed := range *membershipSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) { changeUnderFaults(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func changeUnderFaults(t *testing.T, dice *rand.Rand) {
	c := quorumtest.New(t, 3, nil)
	auditor := c.NewAuditor()
	kinds := []string{"add", "remove", "replace", "wipe"}
	for round, k := range dice.Perm(len(kinds)) {
		old := pickNode(c, dice)
		change, subject := replaceVoter, old
		switch kinds[k] {
		case "add":
			change, subject, old = addVoter, c.Add(110), nil
		case "remove":
			change = removeVoter
		case "wipe":
			if len(c.Running()) > 2 { // two voters cannot lose a disk
				c.Wipe(old)
				old = nil
				break
			}
			fallthrough
		case "replace":
			subject = c.Add(old.ID)
		}
		startChange(t, c, &quorumv1.ChangeQuorumRequest{Change: change, NodeId: subject.ID, Address: subject.Addr, AcceptNoMargin: true})
		injectFault(c, dice)
		c.Change(change, subject)
		if auditor.Audit(); old != nil {
			c.Crash(old)
		}
		c.Await("a write", func() bool { n := c.Active(); return n != nil && register(t.Context(), n.Loop(), int32(round)) == nil })
		c.Await("every voter to be ready", func() bool {
			return !slices.ContainsFunc(c.Running(), func(n *quorumtest.Node) bool { return !n.Status().Ready })
		})
		c.AwaitSame()
	}
	if changes, brokers := auditor.Audit(), c.Running()[0].Image().NumBrokers(); changes != 2+1+3+3 || brokers != len(kinds) {
		t.Errorf("%d configuration changes and %d brokers", changes, brokers)
	}
}

// pickNode returns a running node. In half of the calls it prefers the active controller.
func pickNode(c *quorumtest.Cluster, dice *rand.Rand) *quorumtest.Node {
	if n := c.Active(); dice.IntN(2) == 0 && n != nil {
		return n
	}
	return c.Running()[dice.IntN(len(c.Running()))]
}

// injectFault runs one fault of up to 3 s. It starts at a random time, or when the next entry is in flight.
func injectFault(c *quorumtest.Cluster, dice *rand.Rand) {
	for _, a := range c.Nodes { // without latency, no time passes between an append and its commit
		for _, b := range c.Nodes {
			c.Net.Delay(a.Name, b.Name, 5*time.Millisecond)
		}
	}
	time.Sleep(time.Duration(dice.IntN(2)*3) * time.Second)
	deadline := time.Now().Add(time.Duration(dice.IntN(8000)) * time.Millisecond)
	c.Await("the time for a fault", func() bool {
		n := c.Active()
		return time.Now().After(deadline) || n != nil && n.Status().LastIndex > n.Status().CommitIndex
	})
	n, other := pickNode(c, dice), pickNode(c, dice)
	switch dice.IntN(3) {
	case 0:
		c.Crash(n)
		defer c.Start(n)
	case 1:
		c.Isolate(n) // its messages arrive later, as after a pause
		defer c.Heal(n)
	default:
		c.Net.Cut(n.Name, other.Name)
		defer c.Net.Heal(n.Name, other.Name)
	}
	time.Sleep(time.Duration(dice.IntN(3000)) * time.Millisecond)
}
