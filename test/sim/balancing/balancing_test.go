package balancing

import (
	"flag"
	"slices"
	"testing"
)

var (
	startsFlag = flag.Uint64("starts", 8, "number of random starts; the default has one of each kind")
	firstFlag  = flag.Uint64("first", 0, "seed of the first start")
)

func TestBalancerEndsSafelyAndCopiesLittle(t *testing.T) {
	t.Parallel()
	var ratios []float64
	var moves, failovers, restarts int
	for seed := *firstFlag; seed < *firstFlag+*startsFlag; seed++ {
		c, err := newCluster(randomStart(seed), seed)
		if err != nil {
			t.Fatal(err)
		}
		if c.run(); c.err == nil {
			ratio := c.checkEnd()
			if ratios = append(ratios, ratio); ratio > ratioUsual {
				t.Logf("seed %d (%s) copies %.2f times the lower bound", seed, c.kind, ratio)
			}
		}
		if c.err != nil {
			t.Errorf("seed %d (%s): %v", seed, c.kind, c.err)
		} else if len(c.misses) > 0 {
			t.Errorf("seed %d (%s): %q", seed, c.kind, c.misses)
		}
		moves, failovers, restarts = moves+c.moves, failovers+c.failovers, restarts+c.restarts
	}
	if err := checkRatios(ratios); err != nil {
		t.Error(err)
	}
	if slices.Sort(ratios); len(ratios) > 0 {
		t.Logf("%d moves, %d failovers, %d restarts; bytes to bound: median %.2f, 90th percentile %.2f, most %.2f",
			moves, failovers, restarts, ratios[len(ratios)/2], ratios[len(ratios)*9/10], ratios[len(ratios)-1])
	}
	if *startsFlag >= 8 && min(moves, failovers, restarts) == 0 {
		t.Error("the runs had no move, no failover or no restart, so they prove too little")
	}
}
