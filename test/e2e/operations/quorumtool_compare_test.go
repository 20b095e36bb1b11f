package operations

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// toolDifferences has the parts of Kafka's output that Skiff replaces, by step.
// docs/reference/divergence.md gives the reasons.
var toolDifferences = map[string]struct{ kafka, skiff string }{
	"add with a wrong directory id":  {"TimeoutException", "InvalidRequestException"},
	"add with another listener name": {"InvalidRequestException", "DuplicateVoterException"},
	"status before the addition":     {`{"id": 104, "directoryId": "<c4.dir>"}` + "\n", ""},
	"status after the removal":       {`{"id": 104, "directoryId": "<c4.dir>"}` + "\n", ""},
}

// duringElection matches the errors that any request can get while no controller is active.
var duringElection = regexp.MustCompile(`(Timeout|NotController)Exception`)

func TestQuorumToolPrintsTheSameAsForKafka(t *testing.T) {
	if *kafkaTools == "" {
		t.Skip("needs Java; run make long SUITE=clients")
	}
	for name, route := range toolRoutes {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			compareWithRecording(t, startSkiffForTool(t, route))
		})
	}
}

func compareWithRecording(t *testing.T, tool *quorumTool) {
	recorded := readToolRecording(t, tool.route)
	for _, step := range toolSteps {
		difference := toolDifferences[step.name]
		want := strings.Replace(normaliseToolOutput(recorded[step.name]), difference.kafka, difference.skiff, 1)
		harness.Eventually(t, patience, step.name, func() error {
			out := tool.run(step)
			got := normaliseToolOutput(out)
			if got == want {
				return nil
			}
			err := fmt.Errorf("got\n%s\nwant\n%s\nThe tool printed:\n%s", got, want, out)
			// A description is incomplete until every node has caught up and reported that.
			if !strings.HasPrefix(step.args, "describe") && !duringElection.MatchString(got) {
				t.Fatalf("%s: %v", step.name, err)
			}
			t.Logf("repeating %q after:\n%s", step.name, out)
			return err
		})
	}
}

// startSkiffForTool starts the same nodes as record.sh.
func startSkiffForTool(t *testing.T, route toolRoute) *quorumTool {
	o := &operator{site: newSite(t)}
	o.run("export SKIFF_CONTROLLERS=c1.example:9093,c2.example:9093,c3.example:9093")
	o.initQuorum("")
	o.addBroker(1)
	o.add("c4", 104)
	tool := newQuorumTool(t, o.dir, route)
	tool.names["<b1.dir>"] = tool.find("b1/meta", `"directory_id": "(.+?)"`)
	tool.names["<cluster>"] = tool.find("b1/meta", `"cluster_id": "(.+?)"`)
	return tool
}

// readToolRecording returns Kafka's output by the name of the step.
func readToolRecording(t *testing.T, route toolRoute) map[string]string {
	text, err := os.ReadFile(route.recording)
	if err != nil {
		t.Fatal(err)
	}
	recorded := map[string]string{}
	for _, section := range strings.Split(string(text), "\n== ")[1:] {
		name, output, _ := strings.Cut(section, "\n")
		recorded[name] = output
	}
	return recorded
}

// toolRules remove what depends on timing, and the wording of errors. They keep -1, which means "unknown", and numbers
// of the wrong magnitude, such as a time in seconds.
var toolRules = []struct {
	pattern *regexp.Regexp
	with    string
}{
	{regexp.MustCompile(`[ \t]+`), " "},
	{regexp.MustCompile(`(?m)^(org\.apache\.kafka\.\S+Exception): .+`), "$1"},
	{regexp.MustCompile(`(LeaderEpoch|HighWatermark): [1-9]\d*`), "$1: <number>"},
	{regexp.MustCompile(`(MaxFollowerLag|MaxFollowerLagTimeMs): \d{1,6}\b`), "$1: <lag>"},
	{regexp.MustCompile(`dir> [1-9]\d* \d{1,6} `), "dir> <offset> <lag> "},
	{regexp.MustCompile(` \d{13}\b`), " <time>"},
	{regexp.MustCompile(` \d{1,6} ms ago`), " <age>"},
}

var (
	toolLeader   = regexp.MustCompile(`LeaderId: (\d+)\n`)
	toolNodeList = regexp.MustCompile(`\[\{.*\}\]`)
	toolNode     = regexp.MustCompile(`\{.*?\}`)
	toolVoterRow = regexp.MustCompile(`(?m)^\d+ <c\d\.dir>`)
)

// normaliseToolOutput returns a text that does not depend on timing, on the leader, or on the order of nodes.
func normaliseToolOutput(text string) string {
	for _, rule := range toolRules {
		text = rule.pattern.ReplaceAllString(text, rule.with)
	}
	voters, _, _ := strings.Cut(text, "CurrentObservers")
	if m := toolLeader.FindStringSubmatch(text); m != nil && strings.Contains(voters, `{"id": `+m[1]+",") {
		text = strings.Replace(text, m[0], "LeaderId: <a voter>\n", 1)
	}
	text = toolNodeList.ReplaceAllStringFunc(text, func(list string) string {
		return "\n" + strings.Join(slices.Sorted(slices.Values(toolNode.FindAllString(list, -1))), "\n")
	})
	// The leader's row comes first. Sorting only the ids and directories keeps the column of roles.
	rows := slices.Sorted(slices.Values(toolVoterRow.FindAllString(text, -1)))
	return toolVoterRow.ReplaceAllStringFunc(text, func(string) (next string) {
		next, rows = rows[0], rows[1:]
		return next
	})
}

func TestToolRecordingHasEveryStepAndDifference(t *testing.T) {
	for _, route := range toolRoutes {
		recorded := readToolRecording(t, route)
		for _, step := range toolSteps {
			if recorded[step.name] == "" {
				t.Errorf("%s lacks %q; run make record-kafka", route.recording, step.name)
			}
		}
		for name, difference := range toolDifferences {
			if !strings.Contains(normaliseToolOutput(recorded[name]), difference.kafka) {
				t.Errorf("%s, %q: Kafka does not print %q", route.recording, name, difference.kafka)
			}
		}
	}
}

func TestToolComparisonFindsPlantedFaults(t *testing.T) {
	recorded := readToolRecording(t, toolRoutes["broker"])
	for _, c := range []struct {
		name, step, pattern, with string
		fault                     bool
	}{
		{"another leader", "status", `LeaderId:.*`, "LeaderId: 104", false},
		{"another leader's row", "replication", `(\d+\s+<c..dir>)(.*\n)(\d+\s+<c..dir>)`, "$3$2$1", false},
		{"lag", "replication", `b1.dir>\s+\d+\s+\d+`, "b1.dir> 7 1200", false},
		{"another order", "status after the removal", `(\{.*?\}), (\{.*?\})`, "$2, $1", false},
		{"another wording", "add again", `Exception: .*`, "Exception: no", false},
		{"no leader", "status", `LeaderId:.*`, "LeaderId: -1", true},
		{"a broker leads", "status", `LeaderId:.*`, "LeaderId: 1", true},
		{"no high watermark", "status", `HighWatermark:.*`, "HighWatermark: 0", true},
		{"a missing voter", "status", `\[\{.*?\}, `, "[", true},
		{"a wrong endpoint", "status", `<c4>`, "<c3>", true},
		{"a wrong directory", "replication", `<c4.dir>`, "<c3.dir>", true},
		{"a wrong role", "replication", `Observer`, "Follower", true},
		{"unknown times", "replication", `\d{13}`, "-1", true},
		{"times in seconds", "replication", `(\d{10})\d{3}`, "$1", true},
		{"another error", "add again", `DuplicateVoter`, "InvalidRequest", true},
		{"another exit code", "remove again", `exit code 1`, "exit code 0", true},
	} {
		original := recorded[c.step]
		edited := regexp.MustCompile(c.pattern).ReplaceAllString(original, c.with)
		if found := normaliseToolOutput(edited) != normaliseToolOutput(original); found != c.fault || edited == original {
			t.Errorf("%s: found a difference: %t, want %t, in:\n%s", c.name, found, c.fault, edited)
		}
	}
}
