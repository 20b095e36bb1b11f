package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/test/harness"
)

// explained runs `skiff explain` for one subject and returns the result.
func explained(t *testing.T, c *harness.Cluster, args ...string) (explain.Explanation, error) {
	t.Helper()
	// Ignore the exit code, because the output also shows whether the subject is healthy.
	out, _ := c.Skiff(append([]string{"explain", "-o", "json"}, args...)...)
	var list []explain.Explanation
	if err := json.Unmarshal([]byte(out), &list); err != nil {
		return explain.Explanation{}, fmt.Errorf("%q: %w", out, err)
	}
	if len(list) != 1 {
		return explain.Explanation{}, fmt.Errorf("%d explanations: %q", len(list), out)
	}
	return list[0], nil
}

// awaitExplained waits until one of the causes contains the given words.
func awaitExplained(t *testing.T, c *harness.Cluster, words string, args ...string) explain.Explanation {
	t.Helper()
	var e explain.Explanation
	harness.Eventually(t, patience, fmt.Sprintf("explain %v says %q", args, words), func() error {
		var err error
		if e, err = explained(t, c, args...); err != nil {
			return err
		}
		if !slices.ContainsFunc(e.Because, func(s string) bool { return strings.Contains(s, words) }) {
			return fmt.Errorf("because %q, needs %q", e.Because, e.Needs)
		}
		return nil
	})
	return e
}

// wantAsOf checks the state that --as-of shows.
func wantAsOf(t *testing.T, c *harness.Cluster, offset int64, state string, args ...string) {
	t.Helper()
	e, err := explained(t, c, append(args, "--as-of", fmt.Sprint(offset))...)
	if err != nil || !strings.Contains(e.State, state) {
		t.Errorf("as of %d: %q, %v, want %q in it", offset, e.State, err, state)
	}
}

// A broker is killed and restarted. `skiff explain` must name the true cause of each state, and --as-of must show the
// metadata before and after each event.
func TestExplainSaysWhyAndAsOfShowsBothStates(t *testing.T) {
	c := harness.Start(t, harness.Options{Set: []string{"leader.imbalance.check.interval.seconds=3600"}})
	createTopic(t, c, "three", 3, 3)
	createTopic(t, c, "single", 3, 1)
	awaitVisible(t, c, "single")
	awaitFullISR(t, c, "three")
	before := offsetOf(t, c)
	led := leaderOnBroker(t, c, "three", 2)
	alone := leaderOnBroker(t, c, "single", 2)

	c.Kill("b2")
	awaitExplained(t, c, "refuses connections", "broker", "2")
	e := awaitExplained(t, c, "replica 2 is not in the ISR: broker 2 was fenced", led)
	story := e.Story[len(e.Story)-1]
	if !strings.Contains(story, "leader 2 -> ") || !strings.Contains(story, "refuses connections") {
		t.Errorf("the history of %s ends with %q", led, story)
	}
	awaitExplained(t, c, "it has no leader: only replicas [2] can lead without losing records", alone)
	awaitExplained(t, c, "it cannot be created: INVALID_REPLICATION_FACTOR",
		"larger", "--partitions", "1", "--replication-factor", "4")
	after := offsetOf(t, c)
	wantAsOf(t, c, before, "active", "broker", "2")
	wantAsOf(t, c, after, "fenced", "broker", "2")
	wantAsOf(t, c, before, "leader 2", led)
	wantAsOf(t, c, after, "leader none", alone)

	c.Restart("b2")
	e = awaitExplained(t, c, "is not the preferred leader 2", led)
	if !slices.ContainsFunc(e.Needs, func(s string) bool { return strings.Contains(s, "replica 2") }) {
		t.Errorf("needs %q", e.Needs)
	}
	wantAsOf(t, c, after, "leader none", alone)
	told, err := c.Skiff("history", "broker", "2")
	if err != nil {
		t.Error(err)
	}
	for _, part := range []string{"broker 2 was fenced", "broker 2 registered again", "broker 2 was unfenced"} {
		if !strings.Contains(told, part) {
			t.Errorf("the history of broker 2 has no %q:\n%s", part, told)
		}
	}
}

// offsetOf is the metadata offset of the active controller.
func offsetOf(t *testing.T, c *harness.Cluster) int64 {
	t.Helper()
	status, err := c.Status(c.ActiveController())
	if err != nil {
		t.Fatal(err)
	}
	return status.MetadataOffset
}

// leaderOnBroker returns the name of a partition that the broker leads.
func leaderOnBroker(t *testing.T, c *harness.Cluster, topic string, broker int32) string {
	t.Helper()
	leaders, err := leadersOf(t, viewOf(t, c.BootstrapServers()[0]), topic)
	if err != nil {
		t.Fatal(err)
	}
	for partition, leader := range leaders {
		if leader == broker {
			return fmt.Sprintf("%s/%d", topic, partition)
		}
	}
	t.Fatalf("broker %d leads no partition of %s: %v", broker, topic, leaders)
	return ""
}
