package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// TestReplacingANodeOfALargeQuorumIsQuick measures `skiff quorum replace` with a million partitions. Run it with
// `make bench SUITE=replace`; its figures are in test/bench/RESULTS.md.
func TestReplacingANodeOfALargeQuorumIsQuick(t *testing.T) {
	if os.Getenv("SKIFF_TEST_SCALE") != "1" {
		t.Skip("run `make bench SUITE=replace`")
	}
	const limit = 20 * time.Second
	run := func(args ...string) time.Duration {
		began := time.Now()
		out, err := exec.Command(harness.Binary(t), append(args, "--timeout", "2m")...).CombinedOutput()
		if t.Logf("%v: %.1f s\n%s", args[:3], time.Since(began).Seconds(), out); err != nil {
			t.Fatal(err)
		}
		return time.Since(began)
	}
	file := filepath.Join(harness.NewDir(t), "large.snapshot")
	writeLarge(t, file)
	nodes := []*quorumd{startQuorumd(t, 101), startQuorumd(t, 102), startQuorumd(t, 103)}
	run("snapshot", "restore", file, "--replace", "--yes-go-back",
		"--voters", fmt.Sprintf("%s,%s,%s", nodes[0], nodes[1], nodes[2]))
	for i, old := range nodes {
		other := nodes[(i+1)%len(nodes)]
		other.awaitReady()
		old.Kill()
		nodes[i] = startQuorumd(t, old.ID)
		if took := run("quorum", "replace", nodes[i].String(), "--controllers", other.Address); took > limit {
			t.Errorf("replacing node %d took %s, want less than %s", old.ID, took, limit)
		}
	}
}
