package harness_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// The cluster keeps its id and its topic after a clean stop, and after all processes are killed.
func TestClusterSurvivesStopAndCrash(t *testing.T) {
	c := harness.Start(t, harness.Options{Brokers: 2})
	if _, err := c.Skiff("topic", "create", "kept", "--partitions", "2"); err != nil {
		t.Fatal(err)
	}
	before := c.AwaitAgreement(30 * time.Second)

	c.Stop()
	c.Start()
	describeTopic(t, c)

	c.CrashAll()
	c.Start()
	describeTopic(t, c)
	after := c.AwaitAgreement(30 * time.Second)
	if after.ClusterID != before.ClusterID || after.Lineage != before.Lineage ||
		after.MetadataOffset <= before.MetadataOffset {
		t.Errorf("before %+v, after %+v", before, after)
	}
}

func describeTopic(t *testing.T, c *harness.Cluster) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the topic has leaders", func() error {
		out, err := c.Skiff("topic", "describe", "kept")
		if err != nil {
			return err
		}
		if lines := strings.Count(out, "\nkept"); lines != 2 {
			t.Fatalf("want 2 partitions:\n%s", out)
		}
		return nil
	})
}

// The active controller is killed or paused. Another node must take over, and the old one must rejoin.
func TestActiveControllerIsReplaced(t *testing.T) {
	c := harness.Start(t, harness.Options{NoBrokers: true})
	first := c.ActiveController()
	c.Kill(first)
	second := c.ActiveController()
	if second == first {
		t.Fatalf("%s is active though it was killed", first)
	}
	c.Restart(first)
	c.Pause(second)
	third := c.ActiveController()
	if third == second {
		t.Fatalf("%s is active though it is paused", second)
	}
	c.Resume(second)
	c.AwaitAgreement(30 * time.Second) // at first the resumed node still reports that it is a ready leader
	c.AwaitReady(first)
	c.AwaitReady(second)
	if out, err := c.Skiff("quorum", "status"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	if n := c.Node(first); n.PID == 0 {
		t.Errorf("%+v", n)
	}
}
