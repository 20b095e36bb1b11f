package moves

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/test/harness"
)

var allCases = flag.Bool("balance", false, "run all cases of the balancer")

// longCase skips a case outside the long suite. In it, the cases run in parallel, because they mostly wait.
func longCase(t *testing.T) {
	if !*allCases {
		t.Skip("run `make long SUITE=balance`")
	}
	t.Parallel()
}

func TestBalancerFillsANewBrokerDespiteAFailover(t *testing.T) {
	t.Parallel()
	b := fillNewBroker(t, usualTopics)
	b.checkMoves(t, "balance_topic_spread")
	b.checkRecords(t)
}

// The balancer starts at most 64 copies to a broker at once, so the new controller must plan the others.
func TestBalancerOfANewControllerFinishesTheWork(t *testing.T) {
	longCase(t)
	b := fillNewBroker(t, []filled{{"orders", 100, 3, 48 << 20}, {"logs", 50, 2, 16 << 20}})
	b.checkStill(t, func() {})
	b.checkMoves(t, "balance_topic_spread")
	b.checkRecords(t)
}

// fillNewBroker lets broker 4 join three full brokers, and kills the controller during the moves.
func fillNewBroker(t *testing.T, topics []filled) *balanced {
	b := startBalanced(t, harness.Options{Console: true, Set: []string{slowCopies}}, topics, 1, 2, 3)
	b.startLoad(t)
	var plan inspect.BalancePlan
	b.await(t, "a dry run plans with bytes", func(*fsm.Image) error {
		if b.decode(t, &plan, "balance", "apply", "--dry-run"); plan.Bytes < int64(topics[0].bytes/2) {
			return fmt.Errorf("the plan is %v", plan)
		}
		return nil
	})
	checkPlan(t, plan)
	b.awaitPage(t, "/brokers", "and broker 4 has 0")
	b.StopNode("b4")
	if moves := b.seen.moves(); len(moves) > 0 {
		t.Fatalf("a dry run or balance.mode=suggest began %+v", moves)
	}
	b.set(t, "balance.mode=auto")
	b.StartNode("b4")
	b.failOver(t)
	b.awaitEven(t, 1, 2, 3, 4)
	return b
}

// startEven starts a cluster under load, and turns on the balancer. It returns when the brokers are even.
func startEven(t *testing.T, o harness.Options) *balanced {
	b := startBalanced(t, o, usualTopics, 1, 2, 3, 4)
	b.startLoad(t)
	b.set(t, "balance.mode=auto")
	b.awaitEven(t, 1, 2, 3, 4)
	b.seen.forget()
	return b
}

func TestBalancerReplacesADeadBroker(t *testing.T) {
	longCase(t)
	const deadAfter = 8 * time.Second
	b := startEven(t, harness.Options{Set: []string{fmt.Sprint("balance.dead.broker.ms=", deadAfter.Milliseconds())}})
	killed := time.Now()
	b.Kill("b2")
	b.awaitMove(t)
	if waited := time.Since(killed); waited < deadAfter {
		t.Errorf("the first move began %v after the kill, want at least %v", waited, deadAfter)
	}
	b.await(t, "other brokers have all replicas of broker 2", func(img *fsm.Image) error {
		return errors.Join(b.inSync(img), empty(img, 2))
	})
	b.checkMoves(t, "balance_broker_dead")
	b.show("doctor")
	b.Restart("b2")
	b.show("balance", "status")
	b.set(t, "balance.replica.stay.ms=0")
	b.awaitEven(t, 1, 2, 3, 4)
	b.checkRecords(t)
}

func empty(img *fsm.Image, broker int32) error {
	if n := img.NumReplicasOf(broker); n > 0 {
		return fmt.Errorf("broker %d has %d replicas", broker, n)
	}
	return nil
}

// Another program takes space on one disk. The test asks the kernel, because a moved replica first stays on the disk.
// The default of log.stray.free.bytes.min would delete it at once from so small a disk.
func TestBalancerRelievesAFullDisk(t *testing.T) {
	longCase(t)
	harness.NeedDisks(t, harness.Ext4)
	dir := harness.NewDir(t)
	disks := harness.MountDisks(t, dir, harness.Ext4, 128<<20, "b1", "b2", "b3", "b4")
	b := startEven(t, harness.Options{Dir: dir, Controllers: 1, Set: []string{"log.stray.free.bytes.min=1"}})
	used, capacity := spaceOf(t, disks["b1"])
	other := filepath.Join(disks["b1"].Path(), "other")
	output, err := exec.Command("fallocate", "--length", fmt.Sprint(capacity*85/100-used), other).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	b.awaitMove(t)
	b.await(t, "no disk is above 80 %", func(img *fsm.Image) error {
		for name, disk := range disks {
			if used, capacity := spaceOf(t, disk); used*100 > capacity*80 {
				return fmt.Errorf("the disk of %s has %d of %d bytes in use", name, used, capacity)
			}
		}
		return b.inSync(img)
	})
	used, capacity = spaceOf(t, disks["b1"])
	b.report.note("the disk of b1 went from 85 %% to %d %%", used*100/capacity)
	<-time.After(calm) // the balancer must not fill the disk again to even out the bytes
	b.checkMoves(t, "balance_disk_full")
	b.show("balance", "status")
	b.checkRecords(t)
}

func spaceOf(t *testing.T, disk *harness.Disk) (used, capacity uint64) {
	var s unix.Statfs_t
	if err := unix.Statfs(disk.Path(), &s); err != nil {
		t.Fatal(err)
	}
	return (s.Blocks - s.Bavail) * uint64(s.Bsize), s.Blocks * uint64(s.Bsize)
}

// Each broker stays down for longer than balance.settle.ms.
func TestBalancerMovesNothingInARollingRestart(t *testing.T) {
	longCase(t)
	b := startEven(t, harness.Options{})
	b.checkStill(t, func() {
		for _, name := range slices.Concat(b.ofRole(localcluster.Quorum), b.ofRole(localcluster.Broker)) {
			b.StopNode(name)
			if b.Node(name).Role == localcluster.Broker {
				<-time.After(2 * settle)
			}
			b.Restart(name)
			b.await(t, "every ISR is full after the restart of "+name, b.inSync)
		}
	})
	b.checkRecords(t)
}

func TestBalancerRemovesABrokerDespiteAFailover(t *testing.T) {
	longCase(t)
	b := startEven(t, harness.Options{})
	b.set(t, slowCopies)
	var dry struct{ Plan inspect.BalancePlan }
	b.decode(t, &dry, "broker", "remove", "4", "--dry-run")
	checkPlan(t, dry.Plan)
	b.show("broker", "remove", "4", "--dry-run")
	b.AwaitAgreement(patience)
	if img := b.seen.image.Load(); img.Removing(4) || len(dry.Plan.Moves) < img.NumReplicasOf(4) {
		t.Errorf("the dry run began the removal, or lists only %d moves for %d replicas",
			len(dry.Plan.Moves), img.NumReplicasOf(4))
	}
	ended := make(chan error, 1)
	go func() {
		_, err := b.Skiff("broker", "remove", "4")
		ended <- err
	}()
	b.awaitMove(t)
	b.skiff(t, "broker", "remove", "4", "--no-wait")
	b.show("balance", "status")
	b.show("reassign", "list")
	b.show("doctor")
	b.failOver(t)
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	b.await(t, "broker 4 has exited with 78", func(img *fsm.Image) error {
		if _, registered := img.Broker(4); registered || b.Node("b4").LastExit != "exit status 78" {
			return fmt.Errorf("registered: %v, process: %+v", registered, b.Node("b4").View)
		}
		return empty(img, 4)
	})
	b.report.note("%s", b.Node("b4").ExitCause)
	if output := b.skiff(t, "broker", "remove", "4"); !strings.Contains(output, "nothing to do") {
		t.Errorf("the repeated command prints %q", output)
	}
	if _, err := b.Skiff("broker", "remove", "3"); err == nil ||
		!strings.Contains(err.Error(), "broker 3 cannot be emptied") {
		t.Errorf("removing one of three brokers with three replicas: %v", err)
	}
	b.awaitEven(t, 1, 2, 3)
	b.checkMoves(t, "balance_broker_removed")
	b.checkRecords(t)
}
