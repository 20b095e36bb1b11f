package brokerdtest_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/partlog"
)

var durableTopic = map[string]*string{"flush.messages": new("1"), "min.insync.replicas": new("2")}

// produceSlowly sends each record in a request of its own.
func produceSlowly(t *testing.T, client *kgo.Client, first, n int) (sent []string) {
	for i := range n {
		sent = append(sent, produce(t, client, "t", first+i, 1)...)
	}
	return sent
}

func (c *durableCluster) setFlushMessages(t *testing.T, value string) {
	if _, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(),
		[]kadm.AlterConfig{{Name: "flush.messages", Value: &value}}, "t"); err != nil {
		t.Fatal(err)
	}
	c.AwaitSame()
}

func TestTheJournalKeepsRecordsThatTheSegmentsLose(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCluster(t)
		c.CreateTopic("t", 1, 3, durableTopic)
		client := c.Client(kgo.ProducerLinger(0))
		want := produceSlowly(t, client, 0, 20)
		for _, b := range c.Brokers {
			if _, syncs, _ := c.disks[b.ID].state(); syncs > 10 || b.Status().Replicas.Journal.Commits < 10 {
				t.Fatalf("%s synced the segment %d times for 20 records: %+v", b.Name, syncs, b.Status().Replicas.Journal)
			}
		}
		c.cutPower(t)
		same(t, want, consume(t, c.Cluster, "t", len(want)))

		// A killed process leaves its segments in the page cache. The next one must sync them before it reuses the journal.
		c.AwaitISR("t", 0, 1, 2, 3)
		want = append(want, produceSlowly(t, client, len(want), 10)...)
		for _, b := range c.Brokers {
			c.Crash(b)
			c.Start(b)
		}
		c.cutPower(t)
		same(t, want, consume(t, c.Cluster, "t", len(want)))

		// A checkpoint syncs the segments.
		c.AwaitISR("t", 0, 1, 2, 3)
		want = append(want, produceSlowly(t, client, len(want), 10)...)
		time.Sleep(time.Minute + time.Second)
		c.powerOff(t)
		for _, b := range c.Brokers {
			removeJournals(t, b)
			c.Start(b)
		}
		same(t, want, consume(t, c.Cluster, "t", len(want)))
	})
}

// All brokers lose power, and the leader never returns.
func TestOnlyACompleteLogLeadsWithoutTheLostBroker(t *testing.T) {
	t.Parallel()
	for name, story := range map[string]struct {
		configs map[string]*string
		// before runs just before the power cut, and between runs for each broker that returns.
		before  func(*testing.T, *durableCluster)
		between func(*testing.T, *brokerdtest.Broker)
		elects  bool
	}{
		"a durable topic": {configs: durableTopic, elects: true},
		"a topic that has become durable": {elects: true, before: func(t *testing.T, c *durableCluster) {
			c.setFlushMessages(t, "1")
			time.Sleep(time.Second)
		}},
		"a topic that is not durable": {},
		"a topic that is no longer durable": {configs: durableTopic, before: func(t *testing.T, c *durableCluster) {
			c.setFlushMessages(t, "1000")
			produce(t, c.Client(), "t", 100, 1)
		}},
		"a copy of the directory": {configs: durableTopic, between: func(t *testing.T, b *brokerdtest.Broker) { b.Dir = copyDir(t, b) }},
		"a lost journal": {configs: durableTopic, between: func(t *testing.T, b *brokerdtest.Broker) {
			if err := os.Truncate(filepath.Join(b.Dir, partlog.JournalName), 0); err != nil {
				t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := newJournalCluster(t)
				c.CreateTopic("t", 1, 3, story.configs)
				_, second, third := replicasOf(c.Cluster)
				want := produceSlowly(t, c.Client(kgo.ProducerLinger(0)), 0, 10)
				if story.before != nil {
					story.before(t, c)
				}
				c.powerOff(t)
				for _, b := range []*brokerdtest.Broker{second, third} {
					if story.between != nil {
						story.between(t, b)
					}
					c.Start(b)
				}
				time.Sleep(25 * time.Second)
				if leader := c.Partition("t", 0).Leader; leader >= 0 {
					t.Fatalf("broker %d was elected without a wait for the last leader", leader)
				}
				time.Sleep(15 * time.Second)
				if p := c.Partition("t", 0); p.Leader >= 0 != story.elects || counts(c.Cluster).UncleanElections > 0 {
					t.Fatalf("I35: the partition is %+v, want a clean election: %t", p, story.elects)
				}
				if story.elects {
					same(t, want, consume(t, c.Cluster, "t", len(want)))
				}
			})
		})
	}
}

func TestDurableWritesWaitForAFileDescriptor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCluster(t)
		c.CreateTopic("t", 1, 3, durableTopic)
		for _, d := range c.disks {
			d.noFiles.Store(true)
			time.AfterFunc(3*time.Second, func() { d.noFiles.Store(false) })
		}
		began := time.Now()
		want := produceSlowly(t, c.Client(kgo.ProducerLinger(0)), 0, 1)
		if waited := time.Since(began); waited < 3*time.Second {
			t.Fatalf("I17: the record was acknowledged after %v, before its segment's name was durable", waited)
		}
		c.cutPower(t)
		same(t, want, consume(t, c.Cluster, "t", len(want)))
	})
}

func removeJournals(t *testing.T, brokers ...*brokerdtest.Broker) {
	for _, b := range brokers {
		if err := os.Remove(filepath.Join(b.Dir, partlog.JournalName)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestABrokerStopsUsingAJournalThatWasDeleted(t *testing.T) {
	t.Parallel()
	for _, later := range []int{0, 10} {
		synctest.Test(t, func(t *testing.T) {
			c := newJournalCluster(t)
			c.CreateTopic("t", 1, 3, durableTopic)
			client := c.Client(kgo.ProducerLinger(0))
			want := produceSlowly(t, client, 0, 10)
			removeJournals(t, c.Brokers...)
			time.Sleep(2 * time.Second)
			want = append(want, produceSlowly(t, client, len(want), later)...)
			c.cutPower(t)
			same(t, want, consume(t, c.Cluster, "t", len(want)))
		})
	}
}

func TestALeaderReportsTheRecordsOfALostJournalAsGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newJournalCluster(t)
		c.CreateTopic("t", 1, 1, nil)
		produceSlowly(t, c.Client(kgo.ProducerLinger(0)), 0, 10)
		b := c.Leader("t", 0)
		c.powerOff(t)
		removeJournals(t, b)
		c.Start(b)
		if tail, _ := onlyTail(t, c.Cluster, b); !tail.GivenUp || tail.First >= 10 || tail.Last >= tail.First {
			t.Fatalf("got %+v, want a range without an end that begins below offset 10", tail)
		}
		awaitGivenUp(c.Cluster, b, 1)
	})
}
