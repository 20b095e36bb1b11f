package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/quorum/controller"
	"github.com/skiffmq/skiff/test/harness"
)

// The session timeout of a local cluster, and a duration after which an expired broker is certainly fenced.
const (
	localSession   = controller.DefaultSessionTimeout
	afterTheirTime = 2 * localSession
)

// span sleeps. These tests check that nothing happens for a time, so there is no condition to wait for.
func span(t *testing.T, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	<-ctx.Done()
}

// leaderEpochs returns the leader epochs of a topic. Every broker leads some partitions, so unchanged epochs prove that
// no broker was fenced.
func leaderEpochs(t *testing.T, c *harness.Cluster, topic string) map[int32]int32 {
	t.Helper()
	epochs := map[int32]int32{}
	leaders := map[int32]bool{}
	admin := adminClient(t, c.BootstrapServers()...)
	harness.Eventually(t, patience, "the partitions are listed", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		detail, err := topicDetail(ctx, admin, topic)
		if err != nil {
			return err
		}
		for _, p := range detail.Partitions {
			epochs[p.Partition] = p.LeaderEpoch
			leaders[p.Leader] = true
		}
		return nil
	})
	if len(leaders) != 3 {
		t.Fatalf("the partitions are led by %v: the test proves nothing", leaders)
	}
	return epochs
}

// wantNoFencing waits for longer than a session, and checks that the epochs are unchanged.
func wantNoFencing(t *testing.T, c *harness.Cluster, topic string, before map[int32]int32) {
	t.Helper()
	c.AwaitAgreement(patience)
	if after := leaderEpochs(t, c, topic); !maps.Equal(before, after) {
		t.Errorf("leader epochs changed from %v to %v: a healthy broker was fenced", before, after)
	}
}

// A paused controller must not count its own pause as missed heartbeats. The cases are a short pause, a pause until
// another node leads, and a long pause of the only controller.
func TestPausedControllerFencesNoBroker(t *testing.T) {
	t.Parallel()
	const topic = "unfenced"
	t.Run("one of three", func(t *testing.T) {
		t.Parallel()
		c := harness.Start(t, harness.Options{})
		createTopic(t, c, topic, 6, 3)
		awaitFullISR(t, c, topic)
		before := leaderEpochs(t, c, topic)
		first := c.ActiveController()
		c.Pause(first)
		span(t, 300*time.Millisecond)
		c.Resume(first)
		wantNoFencing(t, c, topic, before)

		first = c.ActiveController()
		c.Pause(first)
		if c.ActiveController() == first {
			t.Fatalf("%s is active though it is paused", first)
		}
		span(t, afterTheirTime)
		c.Resume(first)
		c.AwaitReady(first)
		wantNoFencing(t, c, topic, before)
	})
	t.Run("the only one", func(t *testing.T) {
		t.Parallel()
		c := harness.Start(t, harness.Options{Controllers: 1})
		createTopic(t, c, topic, 6, 3)
		awaitFullISR(t, c, topic)
		before := leaderEpochs(t, c, topic)
		only := c.ActiveController()
		c.Pause(only)
		span(t, controller.LongSessionTimeout+time.Second)
		c.Resume(only)
		span(t, localSession)
		wantNoFencing(t, c, topic, before)
	})
}

// slowDisk delays every sync of a process until the test ends or the returned function is called. It skips the test if
// processes cannot be traced.
func slowDisk(t *testing.T, pid int, delay time.Duration) (end func()) {
	t.Helper()
	strace, err := exec.LookPath("strace")
	if err != nil {
		if os.Getenv("SKIFF_CI") != "" {
			t.Fatal("strace is not installed, but SKIFF_CI requires it")
		}
		t.Skip("strace is not installed")
	}
	calls := "fsync,fdatasync"
	cmd := exec.Command(strace, "-f", "-qq", "-o", os.DevNull, "-p", strconv.Itoa(pid), "-e", "trace="+calls,
		"-e", fmt.Sprintf("inject=%s:delay_enter=%d", calls, delay.Microseconds()))
	tracer := harness.StartProcess(t, cmd, "")
	end = func() { tracer.Stop(t, os.Interrupt) }
	t.Cleanup(end)
	harness.Eventually(t, patience, "the process is traced", func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		if len(threads) == 0 {
			return errors.Join(errors.New("found no threads"), err)
		}
		for _, thread := range threads { // strace attaches to one at a time
			status, err := os.ReadFile(thread)
			if err != nil {
				return err
			}
			if strings.Contains(string(status), "TracerPid:\t0\n") {
				return errors.New("strace has not attached")
			}
		}
		return nil
	})
	return end
}

// Each sync of the three quorum nodes takes 200 ms, while topics are created for longer than a session. The controller
// may lose its lease, so the client retries after an unknown outcome.
func TestSlowQuorumDiskFencesNoBroker(t *testing.T) {
	const topic = "unfenced"
	c := harness.Start(t, harness.Options{})
	createTopic(t, c, topic, 6, 3)
	awaitFullISR(t, c, topic)
	before := leaderEpochs(t, c, topic)
	for _, n := range c.Nodes() {
		if n.Role == localcluster.Quorum {
			defer slowDisk(t, n.PID, 200*time.Millisecond)()
		}
	}
	created := 0
	for deadline := time.Now().Add(afterTheirTime); time.Now().Before(deadline); created++ {
		createNext(t, c, fmt.Sprintf("slow-%d", created), 3)
	}
	t.Logf("%d topics in %s", created, afterTheirTime)
	wantNoFencing(t, c, topic, before)
}

// createNext tries new topic names until a creation succeeds, and returns that name. Attempts during a failover have an
// unknown outcome.
func createNext(t *testing.T, c *harness.Cluster, prefix string, replicas int16) (name string) {
	t.Helper()
	admin, asked := adminClient(t, c.BootstrapServers()...), 0
	harness.Eventually(t, patience, "a topic is created", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		asked++
		name = fmt.Sprintf("%s-%d", prefix, asked)
		_, err := admin.CreateTopic(ctx, 1, replicas, nil, name)
		return err
	})
	return name
}

// The watchdog stops the controller, another node takes over, and no broker is fenced.
func TestControllerWhoseDiskHangsIsReplaced(t *testing.T) {
	t.Parallel()
	const topic = "unfenced"
	c := harness.Start(t, harness.Options{})
	createTopic(t, c, topic, 6, 3)
	awaitFullISR(t, c, topic)
	before := leaderEpochs(t, c, topic)
	first := c.ActiveController()
	start, pid := time.Now(), c.Node(first).PID
	end := slowDisk(t, pid, 12*time.Second)
	createNext(t, c, "meanwhile", 3)
	t.Logf("the next topic was created %s after the disk hung", time.Since(start).Round(time.Millisecond))
	if second := c.ActiveController(); second == first {
		t.Errorf("%s is still active", first)
	}
	harness.Eventually(t, patience, first+" has ended", func() error {
		if c.Node(first).PID == pid { // `skiff up` may have started the next process already
			return errors.New("it runs")
		}
		return nil
	})
	end()
	log, err := os.ReadFile(c.Node(first).Log)
	if err != nil {
		t.Fatal(err)
	}
	for _, words := range []string{"raft store stalled", "has not returned for 20 checks", "goroutine ", "exit_code=70"} {
		if !strings.Contains(string(log), words) {
			t.Errorf("its log does not say %q", words)
		}
	}
	c.Restart(first)
	wantNoFencing(t, c, topic, before)
}
