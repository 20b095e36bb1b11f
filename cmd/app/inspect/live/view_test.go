package live

import (
	"context"
	"fmt"
	"net"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/finding"
	"github.com/skiffmq/skiff/cmd/app/inspect/past"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

// startView runs a View until the test ends.
func startView(t *testing.T, cfg inspect.Config, limits past.Limits) *View {
	cluster := inspect.New(cfg)
	v := NewView(cluster)
	v.limits = limits
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { v.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		running.Wait()
		cluster.Close()
	})
	return v
}

func mustAt(t *testing.T, v *View, moment any) *past.Moment {
	t.Helper()
	m, err := v.At(t.Context(), fmt.Sprint(moment))
	if err != nil {
		t.Fatalf("moment %q: %v", moment, err)
	}
	return m
}

// awaitView waits until ok is true. It checks only when the View announces a change.
func awaitView(t *testing.T, v *View, limit time.Duration, what string, ok func() bool) {
	t.Helper()
	timeout := time.After(limit)
	for changed := v.Changed(); !ok(); changed = v.Changed() {
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("no %s within %s; the status is %+v", what, limit, v.Status())
		}
	}
}

func awaitState(t *testing.T, v *View, limit time.Duration, state ViewState) {
	t.Helper()
	awaitView(t, v, limit, "state "+string(state), func() bool { return v.Status().State == state })
}

func awaitController(q *quorumtest.Cluster) {
	q.Await("an active controller", func() bool { return q.Active() != nil })
}

// awaitCurrent waits until the View has the cluster's metadata and its history.
func awaitCurrent(t *testing.T, v *View, c *brokerdtest.Cluster) *past.Moment {
	t.Helper()
	c.Await("a current view", func() bool {
		s := v.Status()
		return s.State == ViewLive && !s.Loading && mustAt(t, v, "").Image.Digest() == c.Image().Public().Digest()
	})
	return mustAt(t, v, "")
}

// stir makes changes of most kinds, and ends with a dead broker 3.
func stir(t *testing.T, c *brokerdtest.Cluster, topic string) {
	admin := kadm.NewClient(c.Client())
	c.CreateTopic(topic, 3, 3, map[string]*string{"min.insync.replicas": new("2")})
	c.CreateTopic("gone", 1, 1, nil)
	_, err1 := admin.DeleteTopic(t.Context(), "gone")
	_, err2 := admin.AlterUserSCRAMs(t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: topic}})
	_, err3 := admin.AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "retention.ms", Value: new("1000000")}}, topic)
	if err1 != nil || err2 != nil || err3 != nil {
		t.Fatal(err1, err2, err3)
	}
	old := c.Quorum.Active()
	c.Quorum.Crash(old)
	awaitController(c.Quorum)
	c.Quorum.Start(old)
	c.Crash(c.Broker(3))
	c.AwaitISR(topic, 0, 1, 2)
}

// stirredView returns a view that has read a part of the history, and followed the rest.
func stirredView(t *testing.T, limits past.Limits) (*brokerdtest.Cluster, *View, *past.Moment) {
	c := brokerdtest.New(t, 3, 3, nil)
	stir(t, c, "early")
	v := startView(t, configOf(c.Quorum), limits)
	awaitCurrent(t, v, c)
	c.Start(c.Broker(3))
	c.AwaitReady()
	stir(t, c, "orders")
	return c, v, awaitCurrent(t, v, c)
}

func TestViewEqualsTheQuorumAtEveryMoment(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]past.Limits{
		"in memory": {BlockRecords: 16}, "mostly dropped": {BlockRecords: 8, Bytes: 16 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, v, now := stirredView(t, limits)
				if dropped := now.Oldest.Offset > 0; dropped != (limits.Bytes > 0) {
					t.Fatalf("the time line starts at %d", now.Oldest.Offset)
				}
				check := func(moment string, at *quorumv1.AsOf) {
					want, err := v.cluster.QuorumClient().PublicImage(t.Context(), c.Quorum.Active().Addr, at)
					if err != nil {
						t.Fatal(err)
					}
					if got := mustAt(t, v, moment).Image; got.Digest() != want.Digest() {
						t.Fatalf("at %s, the view has metadata offset %d and digest %s; the quorum has %d and %s",
							moment, got.AppliedOffset(), got.Digest(), want.AppliedOffset(), want.Digest())
					}
				}
				for i := range (now.Offset | 3) + 1 {
					offset := min(i^3, now.Offset) // 3 2 1 0 7 6 5 4: steps back, and jumps
					check(fmt.Sprint(offset), &quorumv1.AsOf{Moment: &quorumv1.AsOf_MetadataOffset{MetadataOffset: offset}})
				}
				check(inspect.TimeText(1), &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: 1}})
				for _, e := range now.Changes(past.Query{Limit: 10}).Events {
					for _, ms := range []int64{e.Time.UnixMilli() - 1, e.Time.UnixMilli()} {
						check(inspect.TimeText(ms), &quorumv1.AsOf{Moment: &quorumv1.AsOf_TimeMs{TimeMs: ms}})
					}
				}
				if _, err := v.At(t.Context(), fmt.Sprint(now.Offset+1000)); err == nil ||
					!strings.Contains(err.Error(), "does not exist yet") {
					t.Errorf("a future offset: %v", err)
				}
			})
		})
	}
}

func TestViewAgreesWithTheCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, v, now := stirredView(t, past.Limits{BlockRecords: 16})
		history, err := v.cluster.History(t.Context(), inspect.UpTo(now.Image, &quorumv1.HistoryRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		var changes []inspect.Change
		for _, e := range slices.Backward(now.Changes(past.Query{Limit: 200, ChangesMax: 100}).Events) {
			changes = append(changes, inspect.ChangesOf(e.Detail)...)
		}
		for _, list := range [][]inspect.Change{changes, history.Value.Changes} { // the order within an event differs
			slices.SortStableFunc(list, func(a, b inspect.Change) int { return strings.Compare(a.Kind, b.Kind) })
		}
		if !slices.Equal(changes, history.Value.Changes) {
			t.Errorf("the view has the changes\n%v\nand the history has\n%v", changes, history.Value.Changes)
		}
		for _, q := range []doctor.Question{{Topic: "orders-1"}, {Topic: "early"}, {Broker: new(int32(3))}, {Topic: "gone"}} {
			q.Moment = fmt.Sprint(now.Offset)
			want, wantErr := doctor.Explain(t.Context(), v.cluster, q)
			got, err := v.Explain(mustAt(t, v, q.Moment), q)
			if err != nil || wantErr != nil || !reflect.DeepEqual(got, want.Value) {
				t.Errorf("the view explains\n%v, %v\nand the command\n%v, %v", got, err, want.Value, wantErr)
			}
		}
		verdict := past.Verdict{
			Level: finding.LevelWarning, Headline: "Broker 3 is down.", Command: strings.Fields("skiff explain broker 3"),
			Detail: "6 partitions have 2 of 3 replicas in sync. All of them accept writes.",
		}
		if !reflect.DeepEqual(now.Verdict(), verdict) {
			t.Errorf("the verdict is %+v", now.Verdict())
		}
		time.Sleep(15 * time.Second) // until the other nodes have reached the restarted one
		awaitView(t, v, time.Minute, "diagnosis", func() bool { d := v.Doctor(); return d != nil && !d.Stale })
		list := v.Doctor().Problems
		if len(list) == 0 || list[0].Kind != finding.NodeDown || !strings.Contains(list[0].String(), "broker 3") {
			t.Errorf("got the problems %v, want first that broker 3 is down", list)
		}
	})
}

func TestViewNoticesAnOutageAndResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		q, v := c.Quorum, startView(t, configOf(c.Quorum), past.Limits{})
		for i, outage := range []struct {
			state      ViewState
			begin, end func(i int)
			nodes      int
		}{
			{ViewUnreachable, func(i int) { q.Net.Pause(q.Nodes[i].Name) }, func(i int) { q.Net.Resume(q.Nodes[i].Name) }, 3},
			{ViewUnreachable, func(i int) { q.Crash(q.Nodes[i]) }, func(i int) { q.Start(q.Nodes[i]) }, 3},
			{ViewNoController, func(i int) { q.Crash(q.Nodes[i]) }, func(i int) { q.Start(q.Nodes[i]) }, 2},
		} {
			before := awaitCurrent(t, v, c)
			for n := range outage.nodes {
				outage.begin(n)
			}
			awaitState(t, v, 2*time.Second, outage.state)
			time.Sleep(10 * time.Second)
			if s := v.Status(); s.State != outage.state || s.Cause == "" || s.Fix == "" || time.Since(s.Since) < 10*time.Second {
				t.Errorf("outage %d: the status is %+v", i, s)
			}
			if mustAt(t, v, before.Previous).Next != before.Offset {
				t.Errorf("outage %d: the past is not readable", i)
			}
			for n := range outage.nodes {
				outage.end(n)
			}
			awaitController(q)
			awaitState(t, v, 5*time.Second, ViewLive)
			c.AwaitReady()
			c.CreateTopic(fmt.Sprint("after", i), 1, 1, nil)
		}
		if gaps := awaitCurrent(t, v, c).Marks(past.Window{}).Gaps; len(gaps) > 0 {
			t.Errorf("gaps: %v", gaps)
		}
	})
}

func TestViewFollowsARestoreAndAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 3, 1, nil)
		cfg, backup := configOf(c.Quorum), c.Image()
		v := startView(t, cfg, past.Limits{})
		cfg.ClusterID = backup.ClusterID()
		pinned := startView(t, cfg, past.Limits{})
		c.CreateTopic("lost", 1, 1, nil)
		lost, witness := awaitCurrent(t, v, c), c.Image()
		c.DestroyQuorum()
		c.Restore(backup, witness)
		now := awaitCurrent(t, v, c)
		gaps := now.Marks(past.Window{}).Gaps
		if len(gaps) != 1 || gaps[0].Kind != past.GapLineage || gaps[0].From.Offset < lost.Offset {
			t.Errorf("gaps: %+v", gaps)
		}
		_, ok := mustAt(t, v, lost.Offset).Image.TopicByName("lost")
		if !ok || !strings.Contains(now.Verdict().Headline, "restored") {
			t.Errorf("the view has lost the past before the restore, or has the verdict %+v", now.Verdict())
		}

		c.Crash(c.Broker(1))
		c.DestroyQuorum()
		c.RestoreElsewhere(backup)
		now = awaitCurrent(t, v, c)
		if oldest := mustAt(t, v, now.Oldest.Offset).Image; oldest.ClusterID() == backup.ClusterID() {
			t.Errorf("the time line mixes two clusters")
		}
		awaitView(t, pinned, 5*time.Second, "complaint", func() bool {
			return strings.Contains(pinned.Status().Cause, "belongs to cluster")
		})
		if id := mustAt(t, pinned, "").Image.ClusterID(); id != cfg.ClusterID {
			t.Errorf("the pinned view shows cluster %s", id)
		}
	})
}

// A quorum with older disks uses the same metadata offsets again.
func TestViewDoesNotContinueInARolledBackQuorum(t *testing.T) {
	t.Parallel()
	for _, changes := range []int{1, 3} { // the quorum reaches the offset of the View, or passes it
		synctest.Test(t, func(t *testing.T) {
			c := brokerdtest.New(t, 1, 0, nil)
			q, node, backup, tool := c.Quorum, c.Quorum.Nodes[0], t.TempDir(), c.Controller()
			restartAndSet := func(key string, times int) {
				q.Start(node)
				awaitController(q)
				for i := range times {
					if _, err := tool.AlterConfigs(t.Context(), &controllerv1.AlterConfigsRequest{Resources: []*controllerv1.AlterConfigsResource{{
						Type: int32(fsm.BrokerResource("").Type), Changes: []*controllerv1.ConfigChange{{
							Key: key, Operation: controllerv1.ConfigOperation_CONFIG_OPERATION_SET, Value: new(fmt.Sprint(1_000_000 + i)),
						}},
					}}}); err != nil {
						t.Fatal(err)
					}
				}
			}
			q.Crash(node)
			if err := os.CopyFS(backup, os.DirFS(node.Dir)); err != nil {
				t.Fatal(err)
			}
			restartAndSet("log.retention.ms", 1)
			cfg := configOf(q)
			cfg.Dial = q.Net.Host("console").Dial
			v := startView(t, cfg, past.Limits{})
			awaitCurrent(t, v, c)
			q.Net.Partition("console", node.Name)
			q.Crash(node)
			node.Dir = backup
			restartAndSet("log.retention.bytes", changes)
			q.Net.Rejoin("console", node.Name)
			gaps := awaitCurrent(t, v, c).Marks(past.Window{}).Gaps
			if changes > 1 && (len(gaps) != 1 || !strings.Contains(gaps[0].Reason, "rolled back")) {
				t.Errorf("gaps: %+v", gaps)
			}
		})
	}
}

// A node sends a snapshot if the entries that the View has missed are no longer in its feed.
func TestViewFillsWhatItMissed(t *testing.T) {
	t.Parallel()
	for historyBytes, want := range map[int64][]past.GapKind{0: nil, -1: {past.GapStart, past.GapMissing}} {
		synctest.Test(t, func(t *testing.T) {
			c := brokerdtest.NewWith(t, 1, 1, nil, func(cfg *quorum.Config) {
				cfg.History.MaxBytes, cfg.SnapshotInterval = historyBytes, time.Second
			})
			q, node := c.Quorum, c.Quorum.Nodes[0]
			v := startView(t, configOf(q), past.Limits{})
			before := awaitCurrent(t, v, c)
			q.Net.Partition("tool", node.Name)
			missedAt := inspect.TimeText(time.Now().Add(500 * time.Millisecond).UnixMilli())
			for i := range 10 {
				c.CreateTopic(fmt.Sprint("missed", i), 1, 1, nil)
				time.Sleep(100 * time.Millisecond)
			}
			time.Sleep(10 * time.Second) // the node takes a snapshot, and starts from it
			q.Crash(node)
			q.Start(node)
			q.Net.Rejoin("tool", node.Name)
			awaitController(q)
			now := awaitCurrent(t, v, c)
			var gaps []past.GapKind
			for _, g := range now.Marks(past.Window{}).Gaps {
				gaps = append(gaps, g.Kind)
			}
			missed := len(now.Changes(past.Query{Text: "missed"}).Events)
			if !slices.Equal(gaps, want) || (missed == 10) != (want == nil) || v.Status().LoadError != "" {
				t.Errorf("history of %d bytes: gaps %v, %d changes, status %+v", historyBytes, gaps, missed, v.Status())
			}
			for _, moment := range []string{fmt.Sprint(before.Offset + 3), missedAt} {
				if _, err := v.At(t.Context(), moment); (err == nil) != (want == nil) {
					t.Errorf("history of %d bytes: the missed moment %s: %v", historyBytes, moment, err)
				}
			}
		})
	}
}

func TestViewExaminesOnlyWhileACallerAsks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 1, nil)
		cfg, probes := configOf(c.Quorum), new(atomic.Int32)
		dial := cfg.Dial
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if address != cfg.Controllers[0] {
				probes.Add(1)
			}
			return dial(ctx, address)
		}
		v := startView(t, cfg, past.Limits{})
		empty := awaitCurrent(t, v, c)
		for range 600 {
			v.Doctor()
			time.Sleep(100 * time.Millisecond)
		}
		asked := probes.Load()
		if d := v.Doctor(); !d.Healthy || d.Stale || asked < 10 || asked > 13 {
			t.Errorf("%d probes in a minute; the diagnosis is %+v", asked, d)
		}
		time.Sleep(time.Minute)
		if n := probes.Load() - asked; n > 1 || !v.Doctor().Stale {
			t.Errorf("%d probes in a minute without a caller, or the old diagnosis is not stale", n)
		}
		c.CreateTopic("orders", 1, 1, nil)
		d, _, err := doctor.ExamineAt(t.Context(), v.cluster, empty.Image, v.groupNotes)
		if err != nil || !strings.Contains(fmt.Sprint(d.State), "0 of 0 partitions") {
			t.Errorf("the diagnosis has read the metadata again: %v, %v", d, err)
		}
	})
}

func TestViewSaysWhyItHasNoMetadata(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := quorumtest.Start(t, 1, nil)
		q.Init()
		awaitController(q)
		for address, want := range map[string]string{
			"absent:9093": "no answer from the quorum at absent:9093", "": "needs the quorum's addresses",
		} {
			cfg := configOf(q)
			cfg.Controllers = strings.Fields(address)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			v := startView(t, cfg, past.Limits{})
			if _, err := v.At(ctx, ""); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %q", address, err, want)
			}
			cancel()
		}
	})
}

// configOf returns the addresses of all nodes of a cluster in a bubble.
func configOf(c *quorumtest.Cluster) inspect.Config {
	cfg := inspect.Config{Dial: c.Net.Host("tool").Dial, Timeout: 10 * time.Second, Version: "test"}
	for _, n := range c.Nodes {
		cfg.Controllers = append(cfg.Controllers, n.Addr)
	}
	return cfg
}
