package operations

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	upgrades       = flag.Uint64("upgrades", 1, "number of consecutive seeds that TestRollingUpgrade runs; see orderOf")
	upgradeSeed    = flag.Uint64("upgrade-seed", 34, "seed of the first order; 0 chooses one")
	upgradeRestore = flag.Bool("upgrade-restore", false,
		"TestRollingUpgrade also restores a snapshot while both builds run")
)

const (
	upgradeTopic      = "upgraded"
	upgradePartitions = 3
	upgradeGroup      = "readers"
)

// TestRollingUpgrade takes a cluster under load from this build to one of the next level. It upgrades the nodes in the
// order of the seed, rolls two back, raises the level, and then denies a certificate and replaces a voter.
func TestRollingUpgrade(t *testing.T) {
	next := harness.NextBinary(t)
	t.Parallel()
	first := harness.SeedOrNew(*upgradeSeed)
	for seed := first; seed < first+*upgrades; seed++ {
		t.Run(fmt.Sprintf("seed %d %s", seed, orderOf(seed)), func(t *testing.T) {
			if *upgrades > 1 {
				t.Parallel()
			}
			u := startUpgrade(t, next, seed)
			u.upgradeAll(orderOf(seed))
			u.rollBackAndForward(u.pick("c"), u.pick("b"))
			u.retry("feature", "upgrade", nextLevel)
			u.checkNoWayBack(u.pick("c"))
			u.checkNoWayBack(u.pick("b"))
			u.retry("pki", "deny", deniedName) // checkRefusals has asked for this before the upgrade
			u.replaceVoter(u.pick("c"))
			t.Log(u.load.End(t, u.BootstrapServers()))
		})
	}
}

// Until the level is raised, both builds can use all features of the previous level together. So each build replaces a
// voter of the other, and a quorum of both builds is restarted and recovered.
func TestRollingUpgradeWithinALevel(t *testing.T) {
	if *upgrades == 1 {
		t.Skip("restarts many nodes; run make long SUITE=upgrades")
	}
	next := harness.NextBinary(t)
	t.Parallel()
	u, voters := startUpgrade(t, next, 1), []string{"c1", "c2", "c3"}
	u.switchTo("b1", u.current)
	u.switchTo("c1", u.current)
	u.activate("c2")
	u.replaceVoter("c1")
	u.activate("c1")
	u.replaceVoter("c2")
	restart := func(stop func(string), names []string) {
		for _, name := range names {
			stop(name)
		}
		for _, name := range names {
			u.startWith(name, u.builds[name])
		}
	}
	restart(u.Kill, voters)
	u.check()
	restart(u.wipe, voters[:2])
	u.retry("quorum", "recover", "--voters", voterList(u.Cluster, voters))
	u.retry("quorum", "awaiting", "--wait")
	u.retry("quorum", "confirm")
	u.check()
	u.switchTo("c1", u.previous)
	u.switchTo("b1", u.previous)
	t.Log(u.load.End(t, u.BootstrapServers()))
}

// rollingUpgrade is one run of TestRollingUpgrade.
type rollingUpgrade struct {
	*mixedCluster
	rand  *rand.Rand
	admin *kadm.Client
	load  *harness.Load
	// builds maps the name of each node to its binary.
	builds map[string]string
	// steps counts the calls of check. Each creates one topic, and commits its own number as an offset.
	steps int64
}

func startUpgrade(t *testing.T, next string, seed uint64) *rollingUpgrade {
	// Frequent snapshots and short segments make each build read such files of the other.
	c := startPreviousBuild(t, next,
		harness.Options{Set: []string{"metadata.log.max.snapshot.interval.ms=1000", "offsets.topic.num.partitions=1"}})
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.BootstrapServers()...), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	u := &rollingUpgrade{mixedCluster: c, rand: rand.New(rand.NewPCG(seed, 0)), admin: kadm.NewClient(cl), builds: map[string]string{}}
	for _, n := range c.Nodes() {
		u.builds[n.Name] = c.previous
	}
	u.createTopic(upgradeTopic, upgradePartitions)
	u.load = harness.StartLoad(t, c.BootstrapServers(), upgradeTopic, upgradePartitions, 100)
	u.check()
	return u
}

// pick returns a random quorum node for "c", and a random broker for "b".
func (u *rollingUpgrade) pick(prefix string) string { return fmt.Sprint(prefix, 1+u.rand.IntN(3)) }

// upgradeAll upgrades every node. With -upgrade-restore, it restores the quorum between two of them.
func (u *rollingUpgrade) upgradeAll(order upgradeOrder) {
	names, active := slices.Sorted(maps.Keys(u.builds)), u.ActiveController()
	u.rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	restoreAfter := u.rand.IntN(len(names) - 1)
	for i, name := range order.arrange(names, active) {
		if u.builds[active] == u.previous {
			u.activate(active) // a restore or an election may have chosen another node
		}
		u.switchTo(name, u.current)
		if *upgradeRestore && i == restoreAfter {
			u.restore()
		}
		u.checkRefusals()
	}
}

// switchTo stops or kills a node, and starts it with the given binary.
func (u *rollingUpgrade) switchTo(name, binary string) {
	began, kill := time.Now(), u.rand.IntN(2) == 0
	if kill {
		u.Kill(name)
	} else {
		u.StopNode(name)
	}
	u.builds[name] = binary
	u.startWith(name, binary)
	u.AwaitReady(name)
	u.check()
	u.t.Logf("%s runs %s (killed: %t) after %s",
		name, filepath.Base(binary), kill, time.Since(began).Round(time.Millisecond))
}

// rollBackAndForward checks that the previous build still works before the level is raised, also as the active
// controller.
func (u *rollingUpgrade) rollBackAndForward(voter, broker string) {
	snapshot := filepath.Join(u.t.TempDir(), "before.snapshot")
	u.retry("snapshot", "save", snapshot)
	if out, err := exec.Command(u.previous, "snapshot", "verify", snapshot).CombinedOutput(); err != nil {
		u.t.Errorf("the previous build cannot read a snapshot of its level: %v: %s", err, out)
	}
	u.switchTo(voter, u.previous)
	u.activate(voter)
	u.switchTo(broker, u.previous)
	u.checkRefusals()
	u.switchTo(voter, u.current)
	u.checkRefusals()
	u.switchTo(broker, u.current)
}

// activate makes a voter the active controller.
func (u *rollingUpgrade) activate(voter string) {
	harness.Eventually(u.t, patience, voter+" becomes the active controller", func() (err error) {
		if u.ActiveController() != voter {
			_, err = u.Skiff("quorum", "transfer", "--to", fmt.Sprint(u.Node(voter).ID))
		}
		return err
	})
}

// restore wipes all quorum disks and restores a new snapshot. Each node keeps its build.
func (u *rollingUpgrade) restore() {
	snapshot, names := filepath.Join(u.t.TempDir(), "mixed.snapshot"), []string{"c1", "c2", "c3"}
	u.retry("snapshot", "save", snapshot)
	for _, name := range names {
		u.wipe(name)
	}
	for _, name := range names {
		u.startWith(name, u.builds[name])
	}
	u.retry("snapshot", "restore", snapshot, "--replace", "--yes-go-back", "--voters", voterList(u.Cluster, names))
	u.retry("quorum", "awaiting", "--wait")
	u.retry("quorum", "confirm")
	u.check()
	u.t.Logf("restored; %s is the active controller", u.ActiveController())
}

// checkNoWayBack checks that the previous build leaves a directory of the next level untouched.
func (u *rollingUpgrade) checkNoWayBack(name string) {
	dir := filepath.Join(u.Dir(), name)
	harness.Eventually(u.t, patience, name+" stores the level", func() error {
		meta, err := os.ReadFile(filepath.Join(dir, "meta"))
		if err == nil && !bytes.Contains(meta, fmt.Appendf(nil, `"level": %d`, fsm.NewestLevel+1)) {
			err = fmt.Errorf("its meta file is %q", meta)
		}
		return err
	})
	u.StopNode(name)
	before := describeTree(u.t, dir)
	u.mustRefusePrevious(name)
	if after := describeTree(u.t, dir); after != before {
		u.t.Errorf("the previous build changed the directory from\n%s\nto\n%s", before, after)
	}
	u.Restart(name)
	u.check()
}

func (u *rollingUpgrade) replaceVoter(name string) {
	u.wipe(name)
	u.startWith(name, u.builds[name])
	u.retry("quorum", "replace", fmt.Sprint(u.Node(name).ID))
	u.AwaitReady(name)
	u.check()
}

// check writes metadata, records and a committed offset, and waits until the cluster can lose the next node.
func (u *rollingUpgrade) check() {
	if u.steps > 0 {
		u.eventually("the committed offset is kept", u.checkCommitted)
	}
	u.steps++
	u.createTopic(fmt.Sprint("step-", u.steps), 1)
	u.eventually("an offset is committed", func(ctx context.Context) error {
		var offsets kadm.Offsets
		offsets.AddOffset(upgradeTopic, 0, u.steps, -1)
		return u.admin.CommitAllOffsets(ctx, upgradeGroup, offsets)
	})
	u.AwaitAgreement(patience) // a frozen node never reaches the new topic
	u.eventually("every topic exists with full ISRs", u.checkTopics)
	u.load.AwaitProgress(u.t)
}

func (u *rollingUpgrade) createTopic(name string, partitions int32) {
	configs := map[string]*string{"min.insync.replicas": kadm.StringPtr("2"), "segment.ms": kadm.StringPtr("2000")}
	u.eventually("topic "+name+" is created", func(ctx context.Context) error {
		if _, err := u.admin.CreateTopic(ctx, partitions, 3, configs, name); !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

func (u *rollingUpgrade) checkCommitted(ctx context.Context) error {
	offsets, err := u.admin.FetchOffsets(ctx, upgradeGroup)
	if got, _ := offsets.Lookup(upgradeTopic, 0); err == nil && got.At != u.steps {
		return fmt.Errorf("got %+v, want offset %d", got, u.steps)
	}
	return err
}

func (u *rollingUpgrade) checkTopics(ctx context.Context) error {
	topics, err := u.admin.ListTopicsWithInternal(ctx)
	if want := int(u.steps) + 2; err == nil && len(topics) != want { // with upgradeTopic and __consumer_offsets
		return fmt.Errorf("got %v, want %d topics", topics.Names(), want)
	}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if len(p.ISR) < len(p.Replicas) {
			err = fmt.Errorf("%s-%d has the ISR %v", p.Topic, p.Partition, p.ISR)
		}
	})
	return err
}

func (c *mixedCluster) eventually(what string, attempt func(context.Context) error) {
	c.t.Helper()
	harness.Eventually(c.t, patience, what, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), patience/6)
		defer cancel()
		return attempt(ctx)
	})
}
