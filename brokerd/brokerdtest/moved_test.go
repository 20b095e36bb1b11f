package brokerdtest_test

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// move reassigns partition 0 of a topic and waits until the move is complete.
func move(t *testing.T, c *brokerdtest.Cluster, topic string, to ...int32) {
	t.Helper()
	resp, err := c.Controller().AlterReassignments(t.Context(), &controllerv1.AlterReassignmentsRequest{
		Partitions: []*controllerv1.Reassignment{{Topic: topic, Replicas: &metadatav1.BrokerIDs{Ids: to}}},
	})
	if err != nil || resp.GetPartitions()[0].GetError() != nil {
		t.Fatalf("move: %v, %v", resp, err)
	}
	awaitReplicas(c, topic, to)
}

// elsewhere returns the brokers that are not in ids.
func elsewhere(c *brokerdtest.Cluster, ids []int32) (others []int32) {
	for _, b := range c.Brokers {
		if !slices.Contains(ids, b.ID) {
			others = append(others, b.ID)
		}
	}
	return others
}

func awaitReplicas(c *brokerdtest.Cluster, topic string, want []int32) {
	c.Await("the move to be complete", func() bool {
		p := c.Partition(topic, 0)
		return slices.Equal(p.Replicas, want) && len(p.ISR) == len(want)
	})
}

// A partition is reassigned after the snapshot, and gets more records. The restored metadata has the old assignment.
// The newest records must still be readable, and be copied to the old replicas.
func TestWhatWasMovedAfterTheSnapshotIsRestored(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]bool{"every broker is there": false, "those that it was moved to come later": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := brokerdtest.New(t, 1, 4, nil)
				c.CreateTopic("t", 1, 2, nil)
				client := c.Client()
				want := produce(t, client, "t", 0, 5)
				before := c.Partition("t", 0).Replicas
				others, saved := elsewhere(c, before), c.Image()
				move(t, c, "t", others...)
				want = append(want, produce(t, client, "t", 5, 5)...)
				c.AwaitSame()
				last := numbersOf(c.Image())
				c.DestroyQuorum()
				if late {
					for _, id := range others {
						c.Crash(c.Broker(id))
					}
				}
				c.Restore(saved)
				if late {
					awaitMissing(t, c, others)
				}
				c.AwaitElected()
				above(t, numbersOf(c.Image()), last)
				same(t, want, consume(t, c, "t", len(want)))
				awaitReplicas(c, "t", before)
				same(t, want, consume(t, c, "t", len(want)))
				if n := c.Image().NumRecoveryElections(); n != 0 {
					t.Fatalf("%d elections were made without all reports", n)
				}
				c.AwaitSame()
			})
		})
	}
}

// awaitMissing checks that no leader is elected for some minutes, and then starts the missing brokers.
func awaitMissing(t *testing.T, c *brokerdtest.Cluster, ids []int32) {
	t.Helper()
	time.Sleep(5 * time.Minute)
	p := c.Partition("t", 0)
	if p.Leader != fsm.NoLeader || !p.AwaitingInventory {
		t.Fatalf("without %v there is a leader: %v", ids, p)
	}
	resp, err := c.Controller().ListAwaiting(t.Context(), &controllerv1.ListAwaitingRequest{})
	if err != nil || len(resp.GetPartitions()) != 1 || !slices.Equal(resp.GetPartitions()[0].GetMissing(), ids) {
		t.Fatalf("want %v to be missing: %v, %v", ids, resp, err)
	}
	for _, id := range ids {
		c.Start(c.Broker(id))
	}
}

// Adding the partitions again restores their records. Their leader epochs must be higher than any used before the
// restore (I9).
func TestPartitionsThatWereAddedAfterTheSnapshotComeBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 3, nil)
		c.CreateTopic("t", 1, 2, nil)
		saved := c.Image()
		grow(t, c, 3)
		client := c.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		want := produce(t, client, "t", 0, 30)
		slices.Sort(want)
		c.AwaitSame()
		last := c.Image()
		c.DestroyQuorum()
		c.Restore(saved)
		c.AwaitElected()
		c.Confirm()
		if n := ends(t, c, "t"); n == 0 || n >= int64(len(want)) {
			t.Fatalf("%d of %d records are in the partition that the snapshot knows", n, len(want))
		}
		if back := grow(t, c, 4); !slices.Equal(back, []int32{1, 2}) {
			t.Fatalf("the partitions %v are back", back)
		}
		c.AwaitElected()
		got := consume(t, c, "t", len(want))
		slices.Sort(got)
		same(t, want, got)
		above(t, numbersOf(c.Image()), numbersOf(last))
		if p := c.Partition("t", 3); p.LeaderEpoch <= last.FirstEpoch() {
			t.Fatalf("I9: a partition that an earlier lineage may have had begins with leader epoch %d", p.LeaderEpoch)
		}
		more := produce(t, c.Client(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())), "t", 30, 30)
		got = consume(t, c, "t", len(want)+len(more))
		slices.Sort(got)
		want = append(want, more...)
		slices.Sort(want)
		same(t, want, got)
	})
}

// grow adds partitions to topic t, once every broker has reported its inventory.
func grow(t *testing.T, c *brokerdtest.Cluster, count int32) (back []int32) {
	t.Helper()
	controller := c.Controller()
	c.Await("the topic to grow", func() bool {
		resp, err := controller.CreatePartitions(t.Context(),
			&controllerv1.CreatePartitionsRequest{Topics: []*controllerv1.GrowingTopic{{Name: "t", Count: count}}})
		if err != nil || resp.GetTopics()[0].GetError() != nil {
			return false
		}
		back = resp.GetTopics()[0].GetReturned()
		return true
	})
	c.AwaitSame()
	return back
}

// One snapshot is restored twice, and a partition is reassigned in between. Its new replicas are adopted minutes after
// the other brokers.
func TestAnAdoptedBrokerKnowsWhatWasMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 4, nil)
		c.CreateTopic("t", 1, 2, nil)
		want := produce(t, c.Client(), "t", 0, 5)
		saved, before := c.Image(), c.Partition("t", 0).Replicas
		c.DestroyQuorum()
		c.Restore(saved)
		c.AwaitElected()
		c.Confirm()
		others := elsewhere(c, before)
		move(t, c, "t", others...)
		want = append(want, produce(t, c.Client(), "t", 5, 5)...)
		c.AwaitSame()
		c.DestroyQuorum()
		c.Restore(saved)
		for _, b := range c.Brokers {
			if err := c.Ended(b); err == nil {
				t.Fatalf("I19: %s follows another lineage", b.Name)
			}
			a, err := logdir.PlanAdoption(logdir.AdoptConfig{Dirs: []string{b.Dir}, Theirs: c.Image()})
			if err == nil {
				err = errors.Join(a.Run(), a.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		for _, id := range before {
			c.Start(c.Broker(id))
		}
		awaitMissing(t, c, others)
		c.AwaitElected()
		same(t, want, consume(t, c, "t", len(want)))
		awaitReplicas(c, "t", before)
	})
}

// A partition moves away from a broker and back. The broker starts an empty log and leaves its stray untouched (I22).
// Reusing the stray could truncate it, or match a leader epoch by accident.
func TestReturningReplicaStartsEmpty(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := brokerdtest.New(t, 1, 2, nil)
		c.CreateTopic("t", 1, 1, nil)
		want := produce(t, c.Client(), "t", 0, 5)
		from := c.Partition("t", 0).Replicas[0]
		to := elsewhere(c, []int32{from})[0]
		move(t, c, "t", to)
		want = append(want, produce(t, c.Client(), "t", 5, 5)...)
		c.Await("the replica to be put away", func() bool { return len(list(t, c.Broker(from), "stray")) == 1 })
		move(t, c, "t", to, from)
		if strays := list(t, c.Broker(from), "stray"); len(strays) != 1 {
			t.Errorf("strays %v", strays)
		}
		move(t, c, "t", from)
		same(t, want, consume(t, c, "t", len(want)))
	})
}
