package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// TestLargeQuorumIsRecovered recovers a million partitions, first from a survivor and then from a broker. Run
// it with `make bench SUITE=recover`; its figures are in test/bench/RESULTS.md.
func TestLargeQuorumIsRecovered(t *testing.T) {
	if os.Getenv("SKIFF_TEST_SCALE") != "1" {
		t.Skip("run `make bench SUITE=recover`")
	}
	run := func(want string, args ...string) {
		began := time.Now()
		out, err := exec.Command(harness.Binary(t), append(args, "--timeout", "3m")...).CombinedOutput()
		if t.Logf("%v: %.1f s\n%s",
			args[:2], time.Since(began).Seconds(), out); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%v, want success and %q", err, want)
		}
	}
	file := filepath.Join(harness.NewDir(t), "large.snapshot")
	writeLarge(t, file)
	survivor, lost, spare := startQuorumd(t, 101), startQuorumd(t, 102), startQuorumd(t, 103)
	run("", "snapshot", "restore", file, "--replace", "--yes-go-back", "--voters", fmt.Sprintf("%s,%s", survivor, lost))
	survivor.awaitReady()
	lost.Kill()
	run("reading the metadata of node 101", "quorum", "recover", "--voters", survivor.String(), "--lost", "102")

	startIdleBroker(t, survivor.Address+","+spare.Address)
	survivor.Kill()
	run("reading the metadata of broker 4", "quorum", "recover", "--voters", spare.String(), "--lost", "101")
	harness.Eventually(t, patience, "the broker serves the last topic", func() error {
		return exec.Command(harness.Binary(t),
			"topic", "describe", fmt.Sprintf("topic-%06d", scaleTopics-1), "--controllers", spare.Address).Run()
	})
}

// startIdleBroker starts broker 4, which has no replicas, and waits until it has the metadata.
func startIdleBroker(t *testing.T, controllers string) {
	t.Helper()
	dir := harness.NewDir(t)
	cmd := exec.Command(harness.Binary(t), "brokerd", "--node-id", "4", "--data-dir", filepath.Join(dir, "data"),
		"--listeners", "PLAINTEXT://127.0.0.1:0", "--admin", "127.0.0.1:0")
	cmd.Env = []string{"SKIFF_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=" + controllers}
	harness.StartProcess(t, cmd, filepath.Join(dir, "brokerd.log")).AwaitLine(t, "ready for clients")
}
