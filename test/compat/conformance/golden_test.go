package conformance_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/compat/conformance"
	"github.com/skiffmq/skiff/test/harness"
)

// record is the address of the Kafka cluster from which the golden responses are recorded.
var record = flag.String("record", "", "bootstrap server of the Kafka cluster to record responses from")

const (
	goldenFile     = "testdata/kafka-4.4.0.json"
	divergenceFile = "../../../docs/reference/divergence.md"
	patience       = 4 * time.Minute
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func ask(t *testing.T, seeds []string) []conformance.Answer {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	waitForBrokers, end, err := conformance.NewWaiter(seeds)
	if err != nil {
		t.Fatal(err)
	}
	defer end()
	answers, err := conformance.Ask(ctx, seeds, waitForBrokers)
	if err != nil {
		t.Fatal(err)
	}
	return answers
}

// pretty formats a response as in the golden file.
func pretty(t *testing.T, tree any) string {
	t.Helper()
	b, err := json.MarshalIndent(tree, "  ", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// TestRecord writes the golden file; record.sh runs it against Kafka.
func TestRecord(t *testing.T) {
	if *record == "" {
		t.Skip("run `make record-kafka`")
	}
	answers := ask(t, strings.Split(*record, ","))
	if err := os.WriteFile(goldenFile, []byte("  "+pretty(t, answers)+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d answers", len(answers))
}

// readGolden reads what Kafka answered, by step.
func readGolden(t *testing.T) map[string]conformance.Answer {
	t.Helper()
	b, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	var list []conformance.Answer
	if err := json.Unmarshal(b, &list); err != nil {
		t.Fatalf("%s: %v", goldenFile, err)
	}
	answers := make(map[string]conformance.Answer, len(list))
	for _, a := range list {
		answers[a.Name] = a
	}
	return answers
}

// divergences returns the steps that docs/reference/divergence.md lists as different, in lines of the form `* "step":
// reason`.
func divergences(t *testing.T) map[string]string {
	t.Helper()
	b, err := os.ReadFile(divergenceFile)
	if err != nil {
		t.Fatal(err)
	}
	reasons := make(map[string]string)
	for _, m := range regexp.MustCompile(`(?m)^\* "([^"]+)": (.+)$`).FindAllStringSubmatch(string(b), -1) {
		reasons[m[1]] = m[2]
	}
	return reasons
}

// compare lists undocumented differences, and documented differences that no longer exist.
func compare(
	ours []conformance.Answer, kafkas map[string]conformance.Answer, reasons map[string]string, text func(any) string,
) []string {
	var faults []string
	unused := maps.Clone(reasons)
	for _, our := range ours {
		kafka, known := kafkas[our.Name]
		if !known {
			faults = append(faults, fmt.Sprintf("%q has no recorded Kafka response: record again", our.Name))
			continue
		}
		same := our.Version == kafka.Version && text(our.Answer) == text(kafka.Answer)
		_, explained := reasons[our.Name]
		delete(unused, our.Name)
		switch {
		case !same && !explained:
			faults = append(faults, fmt.Sprintf("%q: Kafka answered (version %d)\n  %s\nwe (version %d)\n  %s",
				our.Name, kafka.Version, text(kafka.Answer), our.Version, text(our.Answer)))
		case same && explained:
			faults = append(faults,
				fmt.Sprintf("%q: docs/reference/divergence.md lists a difference, but the responses are equal", our.Name))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unused)) {
		faults = append(faults, fmt.Sprintf("%q: docs/reference/divergence.md lists a step that does not exist", name))
	}
	return faults
}

func TestAdminAnswersEqualKafkas(t *testing.T) {
	kafkas, reasons := readGolden(t), divergences(t)
	cluster := harness.Start(t, harness.Options{Set: []string{
		"num.partitions=1", "default.replication.factor=1", "min.insync.replicas=1",
		"group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3",
		"auto.leader.rebalance.enable=false", // a step reorders replicas, and later steps compare the leader
	}})
	ours := ask(t, cluster.BootstrapServers())
	faults := compare(ours, kafkas, reasons, func(tree any) string { return pretty(t, tree) })
	for _, fault := range faults {
		t.Error(fault)
	}
	t.Logf("%d requests, %d documented differences, %d failures", len(ours), len(reasons), len(faults))
}

// The comparison must find a changed code, an undocumented difference and an outdated one.
func TestTheComparisonFindsDifferences(t *testing.T) {
	text := func(tree any) string { return fmt.Sprint(tree) }
	kafkas := map[string]conformance.Answer{"a": {Name: "a", Version: 1, Answer: 36}, "b": {Name: "b", Version: 1, Answer: 0}}
	good := []conformance.Answer{{Name: "a", Version: 1, Answer: 36}, {Name: "b", Version: 1, Answer: 0}}
	other := []conformance.Answer{{Name: "a", Version: 1, Answer: 37}, {Name: "b", Version: 1, Answer: 0}}
	older := []conformance.Answer{{Name: "a", Version: 0, Answer: 36}, {Name: "b", Version: 1, Answer: 0}}
	for name, c := range map[string]struct {
		ours    []conformance.Answer
		reasons map[string]string
		faults  int
	}{
		"equal":                        {good, nil, 0},
		"another code":                 {other, nil, 1},
		"another code with a reason":   {other, map[string]string{"a": "because"}, 0},
		"another version":              {older, nil, 1},
		"a reason for no difference":   {good, map[string]string{"a": "because"}, 1},
		"a reason for no step":         {good, map[string]string{"c": "because"}, 1},
		"a step that was not recorded": {append(good, conformance.Answer{Name: "d"}), nil, 1},
	} {
		if faults := compare(c.ours, kafkas, c.reasons, text); len(faults) != c.faults {
			t.Errorf("%s: %d faults, want %d: %v", name, len(faults), c.faults, faults)
		}
	}
}

// Responses are matched by step name, so names must be unique.
func TestStepsAreNamedOnce(t *testing.T) {
	seen := make(map[string]bool)
	for _, s := range conformance.Steps() {
		if seen[s.Name] {
			t.Errorf("%q is there twice", s.Name)
		}
		seen[s.Name] = true
	}
	if len(seen) < 100 {
		t.Errorf("%d steps, want at least 100", len(seen))
	}
}
