package operations

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/test/harness"
)

var (
	upgrades       = flag.Uint64("upgrades", 1, "number of random orders in which TestRollingUpgrade upgrades a cluster")
	upgradeSeed    = flag.Uint64("upgrade-seed", 1, "seed of the first order; 0 chooses one")
	upgradeRestore = flag.Bool("upgrade-restore", false, "TestRollingUpgrade also restores a snapshot while both builds run")
)

const (
	upgradeTopic      = "upgraded"
	upgradePartitions = 3
	upgradeGroup      = "readers"
)

// TestRollingUpgrade takes a cluster under load from the last published build to this one. It upgrades the nodes in a
// random order, rolls two back, raises the level and replaces a voter.
func TestRollingUpgrade(t *testing.T) {
	harness.PreviousBinary(t)
	t.Parallel()
	first := cmp.Or(*upgradeSeed, rand.Uint64N(1_000_000)+1)
	for seed := first; seed < first+*upgrades; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			u := startUpgrade(t, seed)
			nodes := u.Nodes()
			for _, i := range u.rand.Perm(len(nodes)) {
				u.switchTo(nodes[i].Name, u.current)
			}
			u.rollBackAndForward(u.pick("c"), u.pick("b"))
			u.retry("feature", "upgrade", "skiff.version=2")
			u.checkNoWayBack(u.pick("c"))
			u.checkNoWayBack(u.pick("b"))
			u.replaceVoter(u.pick("c"))
			t.Log(u.load.End(t, u.BootstrapServers()))
		})
	}
}

// rollingUpgrade is one run of TestRollingUpgrade.
type rollingUpgrade struct {
	*mixedCluster
	rand  *rand.Rand
	admin *kadm.Client
	load  *harness.Load
	// steps counts the calls of check. Each creates one topic, and commits its own number as an offset.
	steps int64
}

func startUpgrade(t *testing.T, seed uint64) *rollingUpgrade {
	// Frequent snapshots and short segments make each build read such files of the other.
	c := startPreviousBuild(t, harness.Options{Set: []string{"metadata.log.max.snapshot.interval.ms=1000", "offsets.topic.num.partitions=1"}})
	client, err := kgo.NewClient(kgo.SeedBrokers(c.BootstrapServers()...), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	u := &rollingUpgrade{mixedCluster: c, rand: rand.New(rand.NewPCG(seed, 0)), admin: kadm.NewClient(client)}
	u.createTopic(upgradeTopic, upgradePartitions)
	u.load = harness.StartLoad(t, c.BootstrapServers(), upgradeTopic, upgradePartitions, 100)
	u.check()
	return u
}

// pick returns a random quorum node for "c", and a random broker for "b".
func (u *rollingUpgrade) pick(prefix string) string { return fmt.Sprint(prefix, 1+u.rand.IntN(3)) }

// switchTo stops or kills a node, and starts it with the given binary.
func (u *rollingUpgrade) switchTo(name, binary string) {
	began, kill := time.Now(), u.rand.IntN(2) == 0
	if kill {
		u.Kill(name)
	} else {
		u.StopNode(name)
	}
	u.startWith(name, binary)
	u.AwaitReady(name)
	u.check()
	u.t.Logf("%s runs %s (killed: %t) after %s", name, filepath.Base(binary), kill, time.Since(began).Round(time.Millisecond))
}

// rollBackAndForward checks that the previous build still works while the level is 1, also as the active controller.
func (u *rollingUpgrade) rollBackAndForward(voter, broker string) {
	snapshot := filepath.Join(u.t.TempDir(), "level1.snapshot")
	u.retry("snapshot", "save", snapshot)
	if out, err := exec.Command(u.previous, "snapshot", "verify", snapshot).CombinedOutput(); err != nil {
		u.t.Errorf("the previous build cannot read a snapshot of level 1: %v: %s", err, out)
	}
	u.switchTo(voter, u.previous)
	harness.Eventually(u.t, patience, voter+" becomes the active controller", func() (err error) {
		if u.ActiveController() != voter {
			_, err = u.Skiff("quorum", "transfer", "--to", fmt.Sprint(u.Node(voter).ID))
		}
		return err
	})
	u.switchTo(broker, u.previous)
	if *upgradeRestore {
		u.restore(voter)
	}
	u.switchTo(voter, u.current)
	u.mustRefuse(fmt.Sprintf("broker %d does not support level 2", u.Node(broker).ID), "feature", "upgrade", "skiff.version=2")
	u.switchTo(broker, u.current)
	u.mustRefuse("skiff feature upgrade skiff.version=2", "quorum", "remove", "103", "--accept-no-margin")
}

// restore wipes all quorum disks and restores a new snapshot. The node oldVoter runs the previous build.
func (u *rollingUpgrade) restore(oldVoter string) {
	snapshot, names := filepath.Join(u.t.TempDir(), "mixed.snapshot"), []string{"c1", "c2", "c3"}
	u.retry("snapshot", "save", snapshot)
	for _, name := range names {
		u.wipe(name)
	}
	for _, name := range names {
		if name == oldVoter {
			u.startWith(name, u.previous)
		} else {
			u.startWith(name, u.current)
		}
	}
	u.retry("snapshot", "restore", snapshot, "--replace", "--voters", voterList(u.Cluster, names))
	u.retry("quorum", "awaiting", "--wait")
	u.retry("quorum", "confirm")
	u.check()
	u.t.Logf("restored with the previous build on %s; %s is the active controller", oldVoter, u.ActiveController())
}

// mustRefuse checks that a command fails with the given text. It retries after other errors, such as a timeout.
func (u *rollingUpgrade) mustRefuse(want string, args ...string) {
	harness.Eventually(u.t, patience, "a refusal with "+want, func() error {
		out, err := u.Skiff(args...)
		if err == nil {
			u.t.Fatalf("%v was not refused: %s", args, out)
		}
		if strings.Contains(out+err.Error(), want) {
			return nil
		}
		return err
	})
}

// checkNoWayBack checks that the previous build leaves a directory of level 2 untouched.
func (u *rollingUpgrade) checkNoWayBack(name string) {
	dir := filepath.Join(u.Dir(), name)
	harness.Eventually(u.t, patience, name+" stores the level", func() error {
		meta, err := os.ReadFile(filepath.Join(dir, "meta"))
		if err == nil && !bytes.Contains(meta, []byte(`"level": 2`)) {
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
	u.StartNode(name)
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

func (u *rollingUpgrade) eventually(what string, attempt func(context.Context) error) {
	u.t.Helper()
	harness.Eventually(u.t, patience, what, func() error {
		ctx, cancel := context.WithTimeout(u.t.Context(), patience/6)
		defer cancel()
		return attempt(ctx)
	})
}
