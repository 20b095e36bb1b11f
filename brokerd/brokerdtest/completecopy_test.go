package brokerdtest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/brokerdtest"
)

// outage is a cluster of three brokers with one partition, t-0. Its brokers can lose power.
type outage struct {
	*brokerdtest.Cluster
	t *testing.T
	// boots counts the reboots of each broker. flushed holds a copy of its directory from before the last records.
	boots   map[int32]int
	flushed map[int32]string
	// acked are the acknowledged records.
	acked []string
}

// newOutage produces five records that survive a power failure. Later ones do not.
func newOutage(t *testing.T, minISR string) *outage {
	o := &outage{t: t, boots: map[int32]int{}, flushed: map[int32]string{}}
	o.Cluster = brokerdtest.New(t, 1, 3, func(cfg *brokerd.Config) { cfg.BootID = fmt.Sprint("boot ", o.boots[cfg.NodeID]) })
	o.CreateTopic("t", 1, 3, map[string]*string{"min.insync.replicas": &minISR})
	o.produce()
	for _, b := range o.Brokers {
		o.flushed[b.ID] = copyDir(t, b)
	}
	return o
}

func (o *outage) produce() {
	o.acked = append(o.acked, produce(o.t, o.Client(), "t", len(o.acked), 5)...)
}

func (o *outage) stopCleanly(b *brokerdtest.Broker) {
	if err := o.Terminate(b); err != nil {
		o.t.Fatal(err)
	}
}

// fail ends brokers at the same moment, and waits until they are fenced.
func (o *outage) fail(brokers ...*brokerdtest.Broker) {
	for _, b := range brokers {
		o.Isolate(b)
	}
	time.Sleep(15 * time.Second)
	for _, b := range brokers {
		o.Crash(b)
		o.Heal(b)
	}
}

// reboot starts brokers without their unflushed records.
func (o *outage) reboot(brokers ...*brokerdtest.Broker) {
	for _, b := range brokers {
		o.boots[b.ID]++
		b.Dir = o.flushed[b.ID]
		o.Start(b)
	}
}

func (o *outage) checkNothingIsLost() {
	o.t.Helper()
	o.AwaitISR("t", 0, 1, 2, 3)
	same(o.t, o.acked, consume(o.t, o.Cluster, "t", len(o.acked)))
}

func TestAReplicaThatStoppedCleanlyOutlivesAPowerFailure(t *testing.T) {
	t.Parallel()
	for _, newLeaderEpoch := range []bool{false, true} {
		t.Run(fmt.Sprint("new leader epoch: ", newLeaderEpoch), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOutage(t, "2")
				first, second, complete := replicasOf(o.Cluster)
				if newLeaderEpoch {
					o.stopCleanly(first)
					o.Start(first)
					o.AwaitISR("t", 0, 1, 2, 3)
				}
				o.produce()
				o.stopCleanly(complete)
				o.fail(first, second)
				o.reboot(first, second)
				time.Sleep(3 * time.Second)
				o.Start(complete)
				o.checkNothingIsLost()
			})
		})
	}
}

func TestTheLastISRMemberDoesNotEraseLongerLogs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, "1")
		last, second, third := replicasOf(o.Cluster)
		o.produce()
		o.stopCleanly(second)
		o.stopCleanly(third)
		o.fail(last)
		o.Start(second)
		o.Start(third)
		time.Sleep(15 * time.Second)
		o.reboot(last)
		o.checkNothingIsLost()
	})
}

func TestABrokerWhoseLogLostFilesDoesNotEraseCompleteLogs(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(segment string) error{
		"directory removed": func(segment string) error { return os.RemoveAll(filepath.Dir(segment)) },
		"segment removed":   os.Remove,
		"segment truncated": func(segment string) error { return os.Truncate(segment, 100) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newOutage(t, "2")
				last, second, third := replicasOf(o.Cluster)
				for _, b := range []*brokerdtest.Broker{third, second, last} {
					o.stopCleanly(b)
				}
				segments, _ := filepath.Glob(filepath.Join(last.Dir, "partitions", "*", "*.log"))
				if len(segments) != 1 || damage(segments[0]) != nil {
					t.Fatalf("cannot damage one segment of %q", segments)
				}
				o.Start(last)
				time.Sleep(15 * time.Second)
				o.Crash(last) // the next start must not find the log complete either
				o.Start(last)
				time.Sleep(15 * time.Second)
				o.Start(second)
				o.Start(third)
				o.checkNothingIsLost()
			})
		})
	}
}

func TestAPartitionWaitsForTheReplicaThatKeptItsPower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, "2")
		complete, second, third := replicasOf(o.Cluster)
		o.produce()
		o.fail(complete, second, third)
		o.reboot(second, third)
		time.Sleep(6 * time.Minute)
		if leader := o.Partition("t", 0).Leader; leader >= 0 {
			t.Fatalf("broker %d was elected without broker %d", leader, complete.ID)
		}
		o.Start(complete)
		o.checkNothingIsLost()
	})
}

// The killed process is fenced at once and leaves the ISR, while the brokers without power still seem to be alive.
func TestAPartitionWaitsForAReplicaThatWasFencedBeforeThePowerFailureWasNoticed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o := newOutage(t, "2")
		first, second, complete := replicasOf(o.Cluster)
		o.produce()
		o.Isolate(first)
		o.Isolate(second)
		o.Crash(complete)
		o.AwaitISR("t", 0, first.ID, second.ID)
		o.fail(first, second)
		o.reboot(first, second)
		time.Sleep(6 * time.Minute)
		if leader := o.Partition("t", 0).Leader; leader >= 0 {
			t.Fatalf("broker %d was elected without broker %d", leader, complete.ID)
		}
		o.Start(complete)
		o.checkNothingIsLost()
	})
}
