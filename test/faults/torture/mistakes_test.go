package torture_test

import (
	"flag"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/faults/torture"
)

var (
	mistakes     = flag.Int("mistakes", 0, "number of operator mistakes; 0 runs three short ones with a fixed seed")
	skipMistakes = flag.Int("skip-mistakes", 0, "number of mistakes to skip at the start of the script")
)

// TestClusterRecoversFromOperatorMistakes is what `make long SUITE=mistakes` runs.
func TestClusterRecoversFromOperatorMistakes(t *testing.T) {
	t.Parallel()
	o := torture.MistakeOptions{Seed: 1, Count: 3, Longest: 3 * time.Second}
	if *mistakes > 0 {
		o = torture.MistakeOptions{Seed: *seed, Count: *mistakes, Skip: *skipMistakes, Longest: 30 * time.Second}
	}
	t.Logf("seed %d", o.Seed)
	torture.RunMistakes(t, o)
}
