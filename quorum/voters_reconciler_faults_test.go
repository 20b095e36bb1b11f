package quorum_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/transport"
)

var membershipSeeds = flag.Uint64("membership-seeds", 1, "number of runs of TestMembersChangeUnderFaults")

// Each run adds, replaces and removes nodes, the leader included, with a pause and a kill or cut in every change.
func TestMembersChangeUnderFaults(t *testing.T) {
	t.Parallel()
	for seed := range *membershipSeeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubble(t, func(t *testing.T) { changeUnderFaults(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func changeUnderFaults(t *testing.T, dice *rand.Rand) {
	var planned atomic.Pointer[pause]
	c := quorumtest.New(t, 3, func(cfg *quorum.Config) {
		quorum.BeforeConfiguration(cfg, func(e *raft.Log) { planned.Load().maybeRun(cfg.Advertised.Host, e.Index) })
	})
	steps := map[quorumv1.QuorumChange]int{addVoter: 2, removeVoter: 1, replaceVoter: 3}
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
		planned.Store(planPause(c, dice, steps[change]))
		startChange(t, c,
			&quorumv1.ChangeQuorumRequest{Change: change, NodeId: subject.ID, Address: subject.Addr, AcceptNoMargin: true})
		injectFault(c, dice)
		c.Await("the end of the pause", planned.Load().done.Load)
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
	changes, brokers := auditor.Audit(), c.Running()[0].Image().NumBrokers()
	if changes != 2+1+3+3 || brokers != len(kinds) {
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
		c.Isolate(n)
		defer c.Heal(n)
	default:
		c.Net.Cut(n.Name, other.Name)
		defer c.Net.Heal(n.Name, other.Name)
	}
	time.Sleep(time.Duration(dice.IntN(3000)) * time.Millisecond)
}

// pause stops a node while it stores a configuration entry. Its disk stalls, and its messages arrive late. Raft's main
// goroutine stops too, so a paused leader cannot step down. It resumes with an outdated term and sends its entry.
type pause struct {
	net      *quorumtest.Network
	duration time.Duration
	done     atomic.Bool

	mu sync.Mutex // guards the following
	// index is the newest configuration entry so far.
	index uint64
	// steps counts down the new entries. Then writes counts down the nodes that store one; the leader is the first.
	steps, writes int
}

// planPause chooses one of the next configuration entries, and the leader or a follower. The pause is longer than an
// election timeout. It is shorter than the disk watchdog's limit, because the watchdog keeps running.
func planPause(c *quorumtest.Cluster, dice *rand.Rand, steps int) *pause {
	return &pause{
		net: c.Net, duration: time.Duration(1200+dice.IntN(600)) * time.Millisecond,
		steps: 1 + dice.IntN(steps), writes: 1 + dice.IntN(3)/2,
	}
}

func (p *pause) maybeRun(host string, index uint64) {
	if p.isDue(index) {
		p.net.Pause(host)
		time.Sleep(p.duration)
		p.net.Resume(host)
		p.done.Store(true)
	}
}

func (p *pause) isDue(index uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if index > p.index {
		p.index, p.steps = index, p.steps-1
	}
	if p.steps <= 0 {
		p.writes--
	}
	return p.writes == 0
}

// Raft's API changes only one voter at a time. So the test edits the entry that removes one of five voters, just before
// a node stores it. If that node is the leader, Raft replicates and commits the edited entry.
func TestAuditorFindsTwoVotersRemovedAtOnce(t *testing.T) {
	t.Parallel()
	for want, onLeader := range map[string]bool{"two disjoint majorities": true, "another node has": false} {
		bubble(t, func(t *testing.T) {
			var faulty, second atomic.Pointer[transport.PeerID]
			c := quorumtest.New(t, 5, func(cfg *quorum.Config) {
				quorum.BeforeConfiguration(cfg, func(e *raft.Log) {
					if cfg.NodeID == faulty.Load().NodeID {
						servers := slices.DeleteFunc(raft.DecodeConfiguration(e.Data).Servers, func(s raft.Server) bool {
							return s.ID == second.Load().ServerID()
						})
						e.Data = raft.EncodeConfiguration(raft.Configuration{Servers: servers})
					}
				})
			})
			awaitRegistered(c)
			auditor, leader := c.NewAuditor(), c.Active()
			followers := c.Others(leader)
			if faulty.Store(new(peerOf(followers[0]))); onLeader {
				faulty.Store(new(peerOf(leader)))
			}
			second.Store(new(peerOf(followers[2])))
			removed := followers[3].Node
			c.Crash(followers[2])
			c.Crash(followers[3])
			leader.StartRemoval(removed)
			mustRegister(t, c, 1)
			c.AwaitSame()
			if err := auditor.Check(); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		})
	}
}
