package brokerdtest_test

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/quorumtest"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/recovery"
)

// crashFollowers waits until no write is in flight, then crashes all nodes except the active controller and returns
// them.
func crashFollowers(q *quorumtest.Cluster) []*quorumtest.Node {
	synctest.Wait()
	active := q.Active()
	followers := slices.DeleteFunc(q.Running(), func(n *quorumtest.Node) bool { return n == active })
	for _, n := range followers {
		q.Crash(n)
	}
	return followers
}

// backUpQuorum stops the quorum and copies its disks. The function that it returns puts the copies in their place.
// The leader stops last. Otherwise another node could win an election, and leave an uncommitted claim in its copy.
func backUpQuorum(t *testing.T, q *quorumtest.Cluster) (rollBack func()) {
	t.Helper()
	crashFollowers(q)
	q.Stop()
	backups := map[*quorumtest.Node]string{}
	for _, n := range q.Nodes {
		backups[n] = t.TempDir()
		if err := os.CopyFS(backups[n], os.DirFS(n.Dir)); err != nil {
			t.Fatal(err)
		}
	}
	return func() {
		for n, dir := range backups {
			n.Dir = dir
		}
	}
}

func startQuorum(q *quorumtest.Cluster) {
	for _, n := range q.Nodes {
		q.Start(n)
	}
}

func awaitRollbackDetected(c *brokerdtest.Cluster) {
	c.Await("the leader to detect the rollback", func() bool {
		return c.Quorum.Active() == nil &&
			slices.ContainsFunc(c.Quorum.Nodes, func(n *quorumtest.Node) bool { return strings.Contains(n.Status().NotReady, "rolled back") })
	})
}

// keepWriting changes a config of topic "t" every 50 ms, until stop is called. Each change is one record.
func keepWriting(t *testing.T, c *brokerdtest.Cluster) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	tool := c.Controller()
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil {
			// The callers check the logs, so the result does not matter.
			_, _ = tool.AlterConfigs(ctx, &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{{
				Type: int32(fsm.TopicResource("t").Type), Name: "t", Changes: []*controllerv1.ConfigChange{{
					Key: "retention.ms", Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET,
					Value: new(fmt.Sprint(time.Now().UnixMilli())),
				}},
			}}})
			time.Sleep(50 * time.Millisecond)
		}
	})
	stop = func() { cancel(); writer.Wait() }
	t.Cleanup(stop)
	return stop
}

// writeUntil writes until the quorum has passed a metadata offset.
func writeUntil(t *testing.T, c *brokerdtest.Cluster, offset int64) {
	t.Helper()
	defer keepWriting(t, c)()
	c.Await("the writes", func() bool { return c.Image().AppliedOffset() > offset })
}

// offsetLedger maps each metadata offset to the digest of the image after the entry that contains it.
type offsetLedger map[int64]fsm.Digest

// add replays the committed Raft log of every node. It fails if an offset gets a second digest.
func (l offsetLedger) add(t *testing.T, q *quorumtest.Cluster) {
	t.Helper()
	synctest.Wait() // no node writes during the read
	for _, n := range q.Nodes {
		if err := l.addLog(n.Dir, n.Status().CommitIndex); err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

func (l offsetLedger) addLog(dir string, commitIndex uint64) error {
	disk, err := raftstore.ReadOwnDisk(dir)
	if err != nil {
		return err
	}
	img, err := raftstore.ReadImageAt(dir, disk.SnapshotOffset+1)
	if err != nil {
		return err
	}
	return raftstore.ReadLog(dir, disk.SnapshotIndex+1, func(e raftstore.LogEntry) error {
		if e.Kind != "LogCommand" || e.Index > commitIndex {
			return nil
		}
		envelope, err := fsm.DecodeEnvelope(e.Data)
		if err != nil {
			return err
		}
		result := fsm.Apply(img, fsm.Entry{Envelope: envelope, ControllerEpoch: img.EpochBase() + int64(e.Term)})
		for offset := img.NextOffset(); offset < result.Image.NextOffset(); offset++ {
			if before, used := l[offset]; used && before != result.Image.Digest() {
				return fmt.Errorf("metadata offset %d is used twice, with the digests %s and %s",
					offset, before, result.Image.Digest())
			}
			l[offset] = result.Image.Digest()
		}
		img = result.Image
		return result.Err
	})
}

func TestRolledBackQuorumReusesNoOffset(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		nodes       int
		stopBrokers bool
	}{
		"three nodes":                 {nodes: 3},
		"one node":                    {nodes: 1},
		"backup of a stopped cluster": {nodes: 1, stopBrokers: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				testRollback(t, brokerdtest.NewWith(t, tc.nodes, 1, nil, nil), tc.stopBrokers)
			})
		})
	}
}

func testRollback(t *testing.T, c *brokerdtest.Cluster, stopBrokers bool) {
	t.Helper()
	q, b, ledger := c.Quorum, c.Brokers[0], offsetLedger{}
	c.CreateTopic("t", 1, 1, nil)
	if stopBrokers {
		if err := c.Terminate(b); err != nil {
			t.Fatal(err)
		}
	}
	rollBack := backUpQuorum(t, q)
	if startQuorum(q); stopBrokers {
		c.Start(b)
		c.AwaitReady()
	}
	c.CreateTopic("newer", 2, 1, nil)
	lost := quietImage(c)
	ledger.add(t, q)

	q.Stop()
	c.Isolate(b) // until after the election, so that the broker's report comes later than the writes
	rollBack()
	stopWriting := keepWriting(t, c)
	startQuorum(q)
	c.Await("a leader", func() bool { return q.Nodes[0].Status().LeaderID >= 0 })
	time.Sleep(500 * time.Millisecond)
	c.Heal(b)
	time.Sleep(15 * time.Second) // longer than a session, and than a report counts
	ledger.add(t, q)
	awaitRollbackDetected(c)
	if b.Status().Image.Digest() != lost.Digest() {
		t.Fatalf("the broker has followed the quorum:\n%s", c.Describe())
	}
	if len(q.Nodes) > 1 {
		_, err := recoverQuorum(t, c, q.Voters()[:1], bootstrap.Recovery{})
		wantRefusal(t, err, "nodes 102, 103 would")
	}
	stopWriting()
	recoverFromBrokers(t, c, lost)
	writeUntil(t, c, c.Image().NextOffset())
	ledger.add(t, q)
}

// The old leader's copy ends with uncommitted entries. The quorum first discards them, and commits them after the
// rollback. Raft does that before any controller acts, so their offsets are used twice. The broker must not get them.
func TestRollbackToUncommittedEntriesLosesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		q, ledger := c.Quorum, offsetLedger{}
		c.CreateTopic("t", 1, 1, nil)
		quietImage(c)
		leader, stopWriting := q.Active(), keepWriting(t, c)
		followers := crashFollowers(q)
		time.Sleep(100 * time.Millisecond)
		stopWriting()
		rollBack := backUpQuorum(t, q)

		q.Start(followers[0])
		q.Start(followers[1])
		c.Await("an active controller", func() bool { return q.Active() != nil })
		q.Start(leader)
		c.CreateTopic("newer", 1, 1, nil)
		want := produce(t, c.Client(), "newer", 0, 5)
		lost := quietImage(c)
		ledger.add(t, q)
		q.Stop()

		rollBack()
		q.Start(leader) // its log is longer than the follower's, so it wins
		q.Start(followers[0])
		c.Await("a leader", func() bool { return leader.Status().RaftState == "Leader" })
		q.Start(followers[1])
		time.Sleep(15 * time.Second)
		awaitRollbackDetected(c)
		synctest.Wait()
		err := ledger.addLog(leader.Dir, leader.Status().CommitIndex)
		if err == nil || !strings.Contains(err.Error(), "used twice") {
			t.Fatalf("the test needs an offset that is used twice, got %v", err)
		}
		if c.Brokers[0].Status().Image.Digest() != lost.Digest() {
			t.Fatalf("the broker has followed the quorum:\n%s", c.Describe())
		}
		recoverFromBrokers(t, c, lost)
		same(t, want, consume(t, c, "newer", len(want)))
	})
}

// A single node has the same term after each start from the same disk. So the quorum passes the position of broker 1 in
// the same controller epoch, and at an entry boundary. Broker 2 was down since the backup, and follows the quorum.
func TestLateBrokerDetectsARollback(t *testing.T) {
	t.Parallel()
	for name, restart := range map[string]bool{"entry in the feed": false, "entry in the history": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testLateBroker(t, restart) })
		})
	}
}

func testLateBroker(t *testing.T, restart bool) {
	t.Helper()
	c := brokerdtest.NewWith(t, 1, 2, nil, func(cfg *quorum.Config) { cfg.SnapshotInterval = time.Second })
	q, late, other := c.Quorum, c.Brokers[0], c.Brokers[1]
	if err := c.Terminate(other); err != nil {
		t.Fatal(err)
	}
	c.CreateTopic("t", 1, 1, nil)
	rollBack := backUpQuorum(t, q)
	startQuorum(q)
	c.CreateTopic("newer", 1, 1, nil)
	want := produce(t, c.Client(), "newer", 0, 5)
	lost := quietImage(c)
	q.Stop()
	c.Crash(late)

	rollBack()
	startQuorum(q)
	writeUntil(t, c, lost.NextOffset())
	if got := c.Image().ControllerEpoch(); got != lost.ControllerEpoch() {
		t.Fatalf("the controller epoch is %d, but the test needs %d", got, lost.ControllerEpoch())
	}
	c.Start(other)
	c.AwaitReady()
	if restart { // the feed then begins at the snapshot
		index := q.Nodes[0].Status().AppliedIndex
		c.Await("a snapshot", func() bool { return q.Nodes[0].Status().SnapshotIndex >= index })
		q.Stop()
		startQuorum(q)
		q.AwaitSame()
	}
	c.Start(late)
	time.Sleep(5 * time.Second)
	if s := late.Status(); s.Ready || s.Image.Digest() != lost.Digest() {
		t.Fatalf("the late broker has followed the quorum:\n%s", c.Describe())
	}
	awaitRollbackDetected(c)
	checkRolledBackWitnesses(t, c, lost)
	done, err := recoverQuorum(t, c, q.Voters(), bootstrap.Recovery{})
	if r := done.Report; err != nil || r.Source != "broker 1" || r.Kept.Next != lost.NextOffset() || r.Complete() {
		t.Fatalf("%v, report:\n%s", err, r)
	}
	c.AwaitElected()
	c.AwaitReady()
	same(t, want, consume(t, c, "newer", len(want)))
}

// checkRolledBackWitnesses passes directories that have followed the quorum, as --witness does. Their offsets are the
// highest, but they lack the lost changes.
func checkRolledBackWitnesses(t *testing.T, c *brokerdtest.Cluster, lost *fsm.Image) {
	t.Helper()
	img := c.Quorum.Nodes[0].Image()
	for _, id := range []int32{2, recovery.NoBroker} {
		witness := bootstrap.Copy{
			Witness: recovery.FromImage("directory", id, img),
			Load:    func(context.Context, int64) (*fsm.Image, error) { return img, nil },
		}
		done, err := recoverQuorum(t, c, c.Quorum.Voters(),
			bootstrap.Recovery{Copies: []bootstrap.Copy{witness}, DryRun: true})
		if r := done.Report; err != nil || r.Source != "broker 1" || r.Unknown.First != lost.NextOffset() || r.Complete() {
			t.Fatalf("witness with broker id %d: %v, report:\n%s", id, err, r)
		}
	}
}

// Only a leader reports a rollback.
// Without one, the survivor's disk has the highest offset, and looks like the best copy.
func TestRecoveryDetectsARollbackWithoutALeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		q, late := c.Quorum, c.Brokers[0]
		c.CreateTopic("t", 1, 1, nil)
		rollBack := backUpQuorum(t, q)
		startQuorum(q)
		c.CreateTopic("newer", 1, 1, nil)
		lost := quietImage(c)
		q.Stop()
		c.Crash(late)

		rollBack()
		startQuorum(q)
		writeUntil(t, c, lost.NextOffset())
		q.AwaitSame()
		c.Start(late)
		awaitRollbackDetected(c)
		q.Crash(q.Nodes[1])
		q.Crash(q.Nodes[2])
		time.Sleep(3 * time.Second)
		r := bootstrap.Recovery{Lost: []int32{102, 103}, DryRun: true}
		done, err := recoverQuorum(t, c, q.Voters()[:1], r)
		if err == nil {
			t.Fatalf("the recovery would drop the topic of broker 1, with this report:\n%s", done.Report)
		}
		wantRefusal(t, err, "disks were rolled back")

		c.Crash(late) // the operator keeps the metadata of node 101
		time.Sleep(11 * time.Second)
		if done, err = recoverQuorum(t, c, q.Voters()[:1], r); err != nil || done.Report.Complete() {
			t.Fatalf("%v, report:\n%s", err, done.Report)
		}
	})
}

// The durations are in virtual time.
func TestOnlyAColdStartWaitsForBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 2, nil)
		q, b := c.Quorum, c.Brokers[0]
		wantDelay := func(what string, least, most time.Duration) {
			t.Helper()
			c.Await("a leader", func() bool {
				return slices.ContainsFunc(q.Running(), func(n *quorumtest.Node) bool { return n.Status().RaftState == "Leader" })
			})
			elected := time.Now()
			c.Await("an active controller", func() bool { return q.Active() != nil })
			if took := time.Since(elected); took < least || took > most {
				t.Errorf("%s: the leader became active after %s, want %s to %s", what, took, least, most)
			}
		}
		if err := c.Terminate(c.Brokers[1]); err != nil { // a fenced broker must not delay any of the following
			t.Fatal(err)
		}
		q.Stop()
		c.Crash(b)
		startQuorum(q)
		c.Start(b)
		wantDelay("restart of the cluster", 0, 100*time.Millisecond)
		c.AwaitReady()

		q.Stop()
		c.Crash(b)
		startQuorum(q)
		wantDelay("restart without the broker", 2900*time.Millisecond, 3100*time.Millisecond)

		epoch := q.Active().Image().ControllerEpoch()
		c.Await("all nodes to apply the claim", func() bool { // they register only seconds later
			return !slices.ContainsFunc(q.Nodes, func(n *quorumtest.Node) bool { return n.Image().ControllerEpoch() < epoch })
		})
		q.Crash(q.Active())
		wantDelay("failover without the broker", 0, 100*time.Millisecond)
	})
}
