package torture_test

import (
	"flag"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/faults/torture"
	"github.com/skiffmq/skiff/test/harness"
)

var (
	seconds = flag.Int("seconds", 0, "seconds of fault injection; 0 means 20, or 60 with SKIFF_CI=1")
	seed    = torture.SeedFlag
	kinds   = flag.String("kinds", "",
		"comma-separated fault kinds, for example \"kill at syscall\"; empty means all that this machine supports")
	secure  = flag.Bool("secure", false, "turn on TLS, SASL and ACLs, and rotate the certificates")
	durable = flag.Bool("durable", false, "set flush.messages=1, and also cut the power of several brokers at once")
	out     = flag.String("out", "", "file for the report in Markdown")
)

func TestMain(m *testing.M) {
	flag.Parse()
	*seed = harness.SeedOrNew(*seed)
	os.Exit(harness.Main(m))
}

// duration is how long faults are injected.
func duration() time.Duration {
	switch {
	case *seconds > 0:
		return time.Duration(*seconds) * time.Second
	case os.Getenv("SKIFF_CI") == "1":
		return time.Minute
	default:
		return 20 * time.Second
	}
}

// asked returns the fault kinds selected on the command line.
func asked() []torture.Kind {
	if *kinds == "" {
		return nil
	}
	var list []torture.Kind
	for kind := range strings.SplitSeq(*kinds, ",") {
		list = append(list, torture.Kind(strings.TrimSpace(kind)))
	}
	return list
}

// TestNothingAcknowledgedIsLostUnderTorture is what `make verify` and `make long SUITE=torture` run.
func TestNothingAcknowledgedIsLostUnderTorture(t *testing.T) {
	t.Parallel()
	seed := *seed
	t.Logf("seed %d, %v of faults; again: make long SUITE=torture SEED=%d DURATION=%.0f SECURE=%t DURABLE=%t",
		seed, duration(), seed, duration().Seconds(), *secure, *durable)
	conclude(t, torture.Run(t,
		torture.Options{Seed: seed, For: duration(), AckedLeast: 20_000, Kinds: asked(), Secure: *secure, Durable: *durable}))
}

// conclude writes the report, and fails the test if it has violations.
func conclude(t *testing.T, report *torture.Report) {
	t.Helper()
	t.Logf("summary: %s", report.Summary())
	if *out != "" {
		if err := report.WriteMarkdown(*out); err != nil {
			t.Error(err)
		}
	}
	if !report.OK() {
		t.Errorf("seed %d:\n%s", report.Seed, report.Shown())
	}
}

// TestTransactionsHaveNoAnomalyUnderTorture is what `make long SUITE=transactions` runs.
func TestTransactionsHaveNoAnomalyUnderTorture(t *testing.T) {
	t.Parallel()
	// The short run deals both cards twice: the kill of a broker, and that of the controller.
	o := torture.Options{
		Seed: *seed, For: time.Minute, StepsMax: 4, Transactions: true,
		Durable: *durable, Kinds: []torture.Kind{torture.Kill},
		Required: []string{"kill, active controller", "kill, leader", "kill, transaction coordinator", "kill, group coordinator"},
	}
	if *seconds > 0 {
		o.For, o.StepsMax, o.Kinds = duration(), 0, append(o.Kinds,
			torture.Starve, torture.Stop, torture.Pause, torture.Strand)
	}
	if *durable {
		o.Kinds, o.Required = append(o.Kinds, torture.PowerCut, torture.Blackout), append(o.Required, "blackout, broker")
	}
	conclude(t, torture.Run(t, o))
}

func TestADurableTopicLosesNothingInAnyPowerCut(t *testing.T) {
	harness.NeedNamespaces(t)
	harness.NeedDisks(t, harness.Ext4)
	t.Parallel()
	seed := *seed
	// Four steps deal every card once. The test of all faults is longer: make long SUITE=torture DURABLE=1.
	report := torture.Run(t, torture.Options{
		Seed: seed, For: time.Minute, StepsMax: 4, Durable: true, Kinds: []torture.Kind{torture.PowerCut, torture.Blackout},
	})
	t.Logf("summary: %s", report.Summary())
	if !report.OK() {
		t.Errorf("seed %d:\n%s", seed, report.Shown())
	}
}

// Strand loses records if a leader acknowledges acks=all before replication (I13). test/faults/mutants plants that bug,
// to show that the checker finds the loss.
//
// Sessions are long, so that the paused followers stay in the ISR even on a slow machine. Otherwise the old leader
// would be elected again and nothing would be lost.
func TestAStrandedLeaderLosesNothingAcknowledged(t *testing.T) {
	t.Parallel()
	report := torture.Run(t, torture.Options{
		Seed: 1, For: time.Minute, StepsMax: 3, Kinds: []torture.Kind{torture.Strand},
		Set: []string{"broker.session.timeout.ms=30000"},
	})
	t.Logf("summary: %s", report.Summary())
	if report.Violations["lost"] > 0 {
		t.Errorf("I13: acknowledged records were lost:\n%s", report.Shown())
	} else if !report.OK() {
		t.Error(report.Shown())
	}
}
