package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/test/harness"
)

// All three quorum nodes are replaced by empty ones while clients write records and create topics. Each goes in a
// different way: a wiped disk, the running leader, and a new node id.
func TestAllQuorumNodesAreReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{})
	q := &changingQuorum{t: t, c: c, voters: map[int32]string{}}
	for i, address := range c.Controllers() {
		q.voters[int32(101+i)] = address
	}
	processes := c.Nodes()
	load := startMixedLoad(t, c)

	loseDisk(t, c, "c3")
	q.expect("`skiff quorum replace 103`", "status")
	q.expect("exit status 78", "add", "103@"+q.voters[103])
	q.expect("as a learner", "replace", "103", "--dry-run")
	q.change(load, "replace", "103")
	q.expect(`"changed": false`, "replace", "103", "-o", "json")

	q.expect(`"to": 101`, "transfer", "--to", "101", "--dry-run", "-o", "json")
	q.expect(`"to": 101`, "transfer", "--to", "101", "-o", "json")
	twin := harness.StartQuorumd(t, 101)
	q.voters[101] = twin.Address
	q.change(load, "replace", twin.String())

	q.expect("--accept-no-margin", "remove", "102", "--dry-run")
	delete(q.voters, 102)
	q.voters[104] = harness.StartQuorumd(t, 104).Address
	list := fmt.Sprintf("101@%s,103@%s,104@%s", q.voters[101], q.voters[103], q.voters[104])
	q.expect(`"action": "remove"`, "apply", "--voters", list, "--dry-run", "-o", "json")
	q.change(load, "apply", "--voters", list)
	q.expect("[]", "apply", "--voters", list, "-o", "json")
	q.expect(`"changed": false`, "remove", "102", "-o", "json")

	c.Kill("c3") // the last address in the brokers' configuration
	load.awaitProgress()
	load.check()
	if err := checkSameBrokers(c, processes); err != nil {
		t.Error(err)
	}

	// Each check must find a planted fault: the dead voter, a lost topic and a restarted broker.
	awaitFinding(t, `"margin": 0`, q.checkVoters)
	load.topics.Add(1)
	awaitFinding(t, "topics, want", load.checkTopics)
	c.Kill("b1")
	c.StartNode("b1")
	awaitFinding(t, "broker b1", func() error { return checkSameBrokers(c, processes) })
	c.CrashAll() // the new quorum nodes stop first, and the brokers would wait for a controlled shutdown
}

// checkSameBrokers returns nil if no broker has stopped or restarted since the processes were listed.
func checkSameBrokers(c *harness.Cluster, processes []localcluster.Node) error {
	for _, before := range processes {
		if now := c.Node(before.Name); before.Role == localcluster.Broker && now.View != before.View {
			return fmt.Errorf("broker %s was %+v and is %+v", before.Name, before.View, now.View)
		}
	}
	return nil
}

// awaitFinding waits until check returns an error that contains want.
func awaitFinding(t *testing.T, want string, check func() error) {
	t.Helper()
	harness.Eventually(t, patience, "the check reports "+want, func() error {
		if got := fmt.Sprint(check()); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

// The controller sends the join plan with its node certificate, so the access rules of an empty node must allow that.
func TestADiskIsReplacedUnderMutualTLS(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Secure: true, Brokers: 1})
	loseDisk(t, c, "c3")
	harness.Eventually(t, patience, "replace succeeds", func() error {
		_, err := c.Skiff("quorum", "replace", "103")
		return err
	})
	c.AwaitReady("c3")
}

// loseDisk kills a node and starts it with an empty directory.
func loseDisk(t *testing.T, c *harness.Cluster, name string) {
	t.Helper()
	c.Kill(name)
	if err := os.Rename(c.Node(name).Data, c.Node(name).Data+".lost"); err != nil {
		t.Fatal(err)
	}
	c.StartNode(name)
}

func TestApplyInitialisesNewNodesOnce(t *testing.T) {
	t.Parallel()
	node := harness.StartQuorumd(t, 101)
	for _, step := range []struct{ flag, want string }{
		{"--dry-run", `"init"`}, {"--new-cluster", `"init"`}, {"--new-cluster", "nothing changed"},
	} {
		var out []byte
		harness.Eventually(t, patience, "apply succeeds", func() (err error) {
			out, err = exec.Command(harness.Binary(t), "quorum", "apply", "--voters", node.String(), "-o", "json", step.flag).CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
		if !strings.Contains(string(out), step.want) {
			t.Errorf("%s: want %s in %s", step.flag, step.want, out)
		}
	}
}

// changingQuorum runs `skiff quorum` against the current voters. It retries, because the commands are idempotent and a
// busy machine can delay any node.
type changingQuorum struct {
	t *testing.T
	c *harness.Cluster
	// voters holds the addresses by node id.
	voters map[int32]string
}

func (q *changingQuorum) run(args ...string) (string, error) {
	controllers := strings.Join(slices.Collect(maps.Values(q.voters)), ",")
	return q.c.Skiff(slices.Concat([]string{"quorum"}, args, []string{"--controllers", controllers})...)
}

// expect waits until the output or the error of a command contains want.
func (q *changingQuorum) expect(want string, args ...string) {
	q.t.Helper()
	harness.Eventually(q.t, patience, args[0]+" prints "+want, func() error {
		if got := fmt.Sprint(q.run(args...)); !strings.Contains(got, want) {
			return errors.New(got)
		}
		return nil
	})
}

// change runs a command. Afterwards exactly the expected nodes must vote, and one of them may fail.
func (q *changingQuorum) change(load *mixedLoad, args ...string) {
	q.t.Helper()
	began := time.Now()
	harness.Eventually(q.t, patience, args[0]+" succeeds", func() error {
		out, err := q.run(args...)
		q.t.Logf("%v after %s: %v\n%s", args, time.Since(began).Round(time.Millisecond), err, out)
		return err
	})
	harness.Eventually(q.t, patience, "the quorum tolerates a failure", q.checkVoters)
	load.awaitProgress()
}

// checkVoters returns nil if exactly the expected nodes vote, and one of them may fail.
func (q *changingQuorum) checkVoters() error {
	out, err := q.run("status", "-o", "json")
	var status struct {
		Tolerance struct{ Margin int }
		Nodes     []struct {
			ID            int32
			Address, Role string
		}
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &status)); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	voters := map[int32]string{}
	for _, n := range status.Nodes {
		if n.Role == "voter" {
			voters[n.ID] = n.Address
		}
	}
	if status.Tolerance.Margin != 1 || !maps.Equal(voters, q.voters) {
		return errors.New(out)
	}
	return nil
}

// mixedLoad produces records and creates topics until check is called.
type mixedLoad struct {
	t       *testing.T
	seeds   []string
	admin   *kadm.Client
	records *harness.Load
	stop    func()
	// topics counts the created topics, which are numbered from 0. slowest is valid after stop.
	topics  atomic.Int32
	slowest time.Duration
}

const mixedLoadTopic = "records"

func startMixedLoad(t *testing.T, c *harness.Cluster) *mixedLoad {
	t.Helper()
	l := &mixedLoad{t: t, seeds: c.BootstrapServers()}
	var err error
	if l.admin, err = kadm.NewOptClient(kgo.SeedBrokers(l.seeds...)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.admin.Close)
	if err := l.create(mixedLoadTopic, 3); err != nil {
		t.Fatal(err)
	}
	c.AwaitAgreement(patience)
	l.records = harness.StartLoad(t, l.seeds, mixedLoadTopic, 3, 200)
	running, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	l.stop = func() { cancel(); writer.Wait() }
	t.Cleanup(l.stop)
	writer.Go(func() { l.createTopics(running) })
	return l
}

func (l *mixedLoad) createTopics(running context.Context) {
	for tick := time.Tick(200 * time.Millisecond); running.Err() == nil; <-tick {
		began := time.Now()
		if err := l.create(fmt.Sprint("t", l.topics.Load()), 1); err != nil {
			l.t.Errorf("create a topic: %v", err)
			return
		}
		l.slowest = max(l.slowest, time.Since(began))
		l.topics.Add(1)
	}
}

// create retries until a topic exists. size is both its partition count and its replication factor.
func (l *mixedLoad) create(name string, size int16) (err error) {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	for tick := time.Tick(50 * time.Millisecond); ctx.Err() == nil; <-tick {
		_, err = l.admin.CreateTopic(ctx, int32(size), size, nil, name)
		if err == nil || errors.Is(err, kerr.TopicAlreadyExists) {
			return nil
		}
	}
	return errors.Join(err, ctx.Err())
}

// awaitProgress waits for more records, and for a topic whose creation started after the call.
func (l *mixedLoad) awaitProgress() {
	l.t.Helper()
	topics := l.topics.Load()
	l.records.AwaitProgress(l.t)
	harness.Eventually(l.t, patience, "topics are created", func() error {
		if n := l.topics.Load() - topics; n < 2 {
			return fmt.Errorf("%d new topics", n)
		}
		return nil
	})
}

func (l *mixedLoad) check() {
	l.t.Helper()
	l.stop()
	harness.Eventually(l.t, patience, "every created topic is listed", l.checkTopics)
	l.t.Log(l.records.End(l.t, l.seeds))
	l.t.Logf("%d topics; the slowest creation took %s", l.topics.Load(), l.slowest.Round(time.Millisecond))
}

func (l *mixedLoad) checkTopics() error {
	ctx, cancel := context.WithTimeout(l.t.Context(), patience)
	defer cancel()
	listed, err := l.admin.ListTopics(ctx)
	if want := int(l.topics.Load()) + 1; err == nil && len(listed) != want {
		return fmt.Errorf("%d topics, want %d", len(listed), want)
	}
	return err
}
