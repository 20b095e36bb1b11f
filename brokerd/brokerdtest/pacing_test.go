package brokerdtest_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skiffmq/skiff/brokerd/brokerdtest"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// pacedBatchBytes is a quarter of what one fetch copies without pacing.
const pacedBatchBytes = 255 << 10

// pacedCluster has three brokers and the topic t, with all partitions on broker 1.
type pacedCluster struct {
	*brokerdtest.Cluster
	t      *testing.T
	client *kgo.Client
}

// newPacedCluster fills each partition with some MiB. It limits the given broker to one copy at 1 MiB/s.
func newPacedCluster(t *testing.T, limited int32, partitions int32, mib int) pacedCluster {
	c := pacedCluster{Cluster: brokerdtest.New(t, 1, 3, nil), t: t}
	c.CreateTopic("t", partitions, 1, nil)
	c.client = c.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	c.start(1)
	c.Await("the partitions to be on broker 1", func() bool { return c.moving() == 0 })
	set, err := kadm.NewClient(c.client).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{
		{Name: topicconfig.ReassignmentRate, Value: new(strconv.Itoa(1 << 20))}, {Name: topicconfig.ReassignmentCopies, Value: new("1")},
	}, limited)
	if err != nil || set[0].Err != nil {
		t.Fatalf("set the limits: %v, %v", set, err)
	}
	for n := range partitions {
		for range 4 * mib {
			c.write(n)
		}
	}
	return c
}

// write produces one batch with acks=all, and returns how long that took.
func (c pacedCluster) write(partition int32) time.Duration {
	begun := time.Now()
	err := c.client.ProduceSync(c.t.Context(),
		&kgo.Record{Topic: "t", Partition: partition, Value: make([]byte, pacedBatchBytes)}).FirstErr()
	if err != nil {
		c.t.Fatal(err)
	}
	return time.Since(begun)
}

// start reassigns every partition.
func (c pacedCluster) start(to ...int32) {
	var req kadm.AlterPartitionAssignmentsReq
	topic, _ := c.Image().TopicByName("t")
	for n := range topic.Partitions() {
		req.Assign("t", n, to)
	}
	resp, err := kadm.NewClient(c.client).AlterPartitionAssignments(c.t.Context(), req)
	if err != nil || resp.Error() != nil {
		c.t.Fatalf("reassign: %v, %v", resp, err)
	}
}

// moving counts the partitions with an adding replica.
func (c pacedCluster) moving() (n int) {
	topic, _ := c.Image().TopicByName("t")
	for _, p := range topic.Partitions() {
		n += min(len(p.Adding), 1)
	}
	return n
}

// These tests run in a bubble, so load does not change their times.
// The first and the last fetch of a copy need not wait.
func TestCopiesArePacedOneAtATime(t *testing.T) {
	t.Parallel()
	for name, limited := range map[string]int32{"by the sender": 1, "by the receiver": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newPacedCluster(t, limited, 2, 8)
				begun := time.Now()
				c.start(1, 2)
				time.Sleep(time.Second)
				if n := c.Broker(1).Status().Replicas.UnderReplicated; n != 0 {
					t.Errorf("%d partitions count as under-replicated", n)
				}
				c.Await("one move to end", func() bool { return c.moving() < 2 })
				first := time.Since(begun)
				c.Await("both moves to end", func() bool { return c.moving() == 0 })
				both := time.Since(begun)
				if first < 5*time.Second || first > 9*time.Second || both < 12*time.Second || both > 17*time.Second {
					t.Errorf("at 1 MiB/s, two copies of 8 MiB ended after %s and %s", first, both)
				}
			})
		})
	}
}

// Producers wait while a broker handles a transfer. So a copy takes one batch at a time, and not 1 MiB each second.
func TestACopyGrowsInSmallSteps(t *testing.T) {
	t.Parallel()
	for name, limited := range map[string]int32{"by the sender": 1, "by the receiver": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newPacedCluster(t, limited, 1, 3)
				c.start(1, 2)
				sizes := map[int64]bool{}
				for range 200 {
					time.Sleep(10 * time.Millisecond)
					sizes[c.Broker(2).Status().Replicas.BytesCopied] = true
				}
				if len(sizes) < 7 || len(sizes) > 11 {
					t.Errorf("at 1 MiB/s, the copy had these sizes in 2 s: %v", sizes)
				}
			})
		})
	}
}

// The partition grows by 2.5 MiB/s. Its producer waits neither for the copy, nor longer for the follower in the ISR.
func TestACopyOvertakesAProducerThatIsFasterThanTheLimit(t *testing.T) {
	t.Parallel()
	for name, limited := range map[string]int32{"by the sender": 1, "by the receiver": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newPacedCluster(t, limited, 1, 6)
				move(t, c.Cluster, "t", 1, 3)
				usual, begun := c.write(0), time.Now()
				c.start(1, 3, 2)
				for c.moving() > 0 {
					if took := c.write(0); took > usual+20*time.Millisecond || time.Since(begun) > 9*time.Second {
						t.Fatalf("after %s the move still runs, and a write took %s instead of %s", time.Since(begun), took, usual)
					}
					time.Sleep(100 * time.Millisecond)
				}
				if took := time.Since(begun); took < 3*time.Second {
					t.Errorf("at 1 MiB/s, the copy gained 6 MiB in %s", took)
				}
			})
		})
	}
}

// min.insync.replicas is capped at the number of replicas, and a move must not raise the cap.
func TestASingleReplicaAcceptsWritesWhileItMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 1, 1, 4)
		set, err := kadm.NewClient(c.client).AlterBrokerConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("2")}})
		if err != nil || set[0].Err != nil {
			t.Fatalf("set min.insync.replicas: %v, %v", set, err)
		}
		for _, to := range []int32{2, 3} { // the second move replaces the first
			c.start(to)
			time.Sleep(100 * time.Millisecond)
			if took := c.write(0); took > 100*time.Millisecond || c.moving() == 0 {
				t.Errorf("during the move to broker %d, a write took %s", to, took)
			}
		}
	})
}

// A replica that returns after a restart is no copy. Its partition is under-replicated until it has caught up.
func TestAReturningFollowerIsNotPaced(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newPacedCluster(t, 1, 1, 0)
		move(t, c.Cluster, "t", 1, 2)
		if err := c.Terminate(c.Broker(2)); err != nil {
			t.Fatal(err)
		}
		for range 4 * 8 {
			c.write(0)
		}
		time.Sleep(time.Minute) // the leader no longer counts the follower as recently caught up
		c.Start(c.Broker(2))
		c.AwaitReady()
		begun := time.Now()
		if c.AwaitISR("t", 0, 1, 2); time.Since(begun) > 3*time.Second {
			t.Errorf("the follower needed %s for 8 MiB", time.Since(begun))
		}
	})
}
