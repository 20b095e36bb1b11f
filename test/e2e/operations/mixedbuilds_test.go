package operations

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

// mixedCluster is a cluster that the previous build has created. Each of its nodes can run either build. The
// previous build is this commit, and the current one has a made-up next level.
//
// `skiff up` starts every node from its own path. The test replaces the file at that path, as a package manager does.
type mixedCluster struct {
	*harness.Cluster
	t                            *testing.T
	installed, previous, current string
}

func startPreviousBuild(t *testing.T, next string, o harness.Options) *mixedCluster {
	t.Helper()
	c := &mixedCluster{t: t, installed: filepath.Join(t.TempDir(), "skiff"), previous: harness.Binary(t), current: next}
	// A file that this process writes can fail to execute with ETXTBSY if a parallel test forks (golang/go#22315).
	if out, err := exec.Command("cp", c.previous, c.installed).CombinedOutput(); err != nil {
		t.Fatalf("copy the binary: %v: %s", err, out)
	}
	o.Binary, o.Dir = c.installed, harness.NewDir(t)
	c.Cluster = harness.Start(t, o)
	c.install(c.current)
	return c
}

func (c *mixedCluster) install(binary string) {
	c.t.Helper()
	if err := errors.Join(os.Symlink(binary, c.installed+".new"), os.Rename(c.installed+".new", c.installed)); err != nil {
		c.t.Fatal(err)
	}
}

// startWith starts a node with the given binary, and does not wait. Commands keep using the current build.
func (c *mixedCluster) startWith(name, binary string) {
	c.t.Helper()
	c.install(binary)
	c.StartNode(name)
	c.install(c.current)
}

// wipe kills a node and deletes its data.
func (c *mixedCluster) wipe(name string) {
	c.t.Helper()
	c.Kill(name)
	if err := os.RemoveAll(filepath.Join(c.Dir(), name)); err != nil {
		c.t.Fatal(err)
	}
}

// retry repeats a command until it succeeds.
func (c *mixedCluster) retry(args ...string) {
	c.t.Helper()
	harness.Eventually(c.t, patience, "the command succeeds", func() error { _, err := c.Skiff(args...); return err })
}

// mustRefusePrevious checks that the previous build exits with code 78 on a stopped node.
func (c *mixedCluster) mustRefusePrevious(name string) {
	c.t.Helper()
	c.startWith(name, c.previous)
	harness.Eventually(c.t, patience, "the previous build of "+name+" refuses to run", func() error {
		if n := c.Node(name); n.State != localcluster.Refused {
			return fmt.Errorf("it is %s; last exit: %s", n.State, n.LastExit)
		}
		return nil
	})
}

// describeTree lists the mode, modification time and checksum of everything in a directory.
func describeTree(t *testing.T, dir string) string {
	t.Helper()
	var list strings.Builder
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		var content []byte
		if err == nil && !info.IsDir() {
			content, err = os.ReadFile(path)
		}
		if err == nil {
			fmt.Fprintf(&list, "%s %s %d %x\n", path, info.Mode(), info.ModTime().UnixNano(), sha256.Sum256(content))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return list.String()
}

func TestDescribeTreeShowsAChangedByte(t *testing.T) {
	dir := t.TempDir()
	write := func(content string) string {
		path, fixed := filepath.Join(dir, "file"), time.Unix(1, 0) // only the content may differ
		if err := errors.Join(os.WriteFile(path, []byte(content), 0o600), os.Chtimes(path, fixed, fixed)); err != nil {
			t.Fatal(err)
		}
		return describeTree(t, dir)
	}
	if write("a") == write("b") {
		t.Error("the descriptions are equal")
	}
}

func TestPreviousBrokerJoinsOnlyAClusterOfItsLevel(t *testing.T) {
	next := harness.NextBinary(t)
	t.Parallel()
	c := startPreviousBuild(t, next, harness.Options{Controllers: 1, Brokers: 1})
	initAgain := func(flags ...string) {
		c.wipe("b1")
		c.wipe("c1")
		c.startWith("c1", c.current)
		c.retry(append([]string{"quorum", "init", "--new-cluster", "--voters", "101@" + c.Controllers()[0]}, flags...)...)
	}
	initAgain("--level", fmt.Sprint(fsm.NewestLevel))
	c.startWith("b1", c.previous)
	c.AwaitReady("b1")
	c.AwaitAgreement(patience)

	initAgain()
	c.mustRefusePrevious("b1")
}

// With TLS and an authorizer, the quorum checks which broker forwards a request.
func TestRollingUpgradeOfASecureCluster(t *testing.T) {
	if *upgrades == 1 {
		t.Skip("restarts many nodes; run make long SUITE=upgrades")
	}
	next := harness.NextBinary(t)
	t.Parallel()
	c := startPreviousBuild(t, next, harness.Options{Secure: true, Controllers: 1, Brokers: 2})
	for i, step := range []struct{ node, binary string }{
		{"c1", c.current}, {"b1", c.current}, {"c1", c.previous}, {"b2", c.current}, {"c1", c.current},
	} {
		c.StopNode(step.node)
		c.startWith(step.node, step.binary)
		c.AwaitReady(step.node)
		c.forwardThroughEachBroker(fmt.Sprint("step-", i))
	}
	c.retry("feature", "upgrade", nextLevel)
	c.forwardThroughEachBroker("raised")
}

// forwardThroughEachBroker creates a topic and an ACL through each of two brokers, and replicates a record of that
// topic.
func (c *mixedCluster) forwardThroughEachBroker(prefix string) {
	cl, err := kgo.NewClient(append(c.KafkaOptions(), kgo.SeedBrokers(c.BootstrapServers()...),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1))...)
	if err != nil {
		c.t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	c.retry("doctor")
	for id := 1; id <= 2; id++ {
		name, broker := fmt.Sprint(prefix, "-through-", id), cl.Broker(id)
		topics, err := (&kmsg.CreateTopicsRequest{TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{{
			Topic: name, NumPartitions: 1, ReplicationFactor: 2, Configs: []kmsg.CreateTopicsRequestTopicConfig{
				{Name: "min.insync.replicas", Value: new("2")},
			},
		}}}).RequestWith(ctx, broker)
		if err != nil || topics.Topics[0].ErrorCode != 0 {
			c.t.Fatalf("create topic %s: %+v, %v", name, topics, err)
		}
		acls, err := (&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal: "User:alice", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
		}}}).RequestWith(ctx, broker)
		if err != nil || acls.Results[0].ErrorCode != 0 {
			c.t.Fatalf("create an ACL for %s: %+v, %v", name, acls, err)
		}
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: name}).FirstErr(); err != nil {
			c.t.Fatalf("produce to %s: %v", name, err)
		}
		if history := skiff(c.t, c.Cluster, "history", "--by", "User:admin"); !strings.Contains(history, name) {
			c.t.Errorf("the history of the client's user lacks %s:\n%s", name, history)
		}
	}
	c.AwaitAgreement(patience)
}
