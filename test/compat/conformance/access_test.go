package conformance

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/test/harness"
)

const accessGoldenFile = "testdata/kafka-4.4.0-access.txt"

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestEveryRightHasTheSameEffectAsInKafka(t *testing.T) {
	kafkas := ParseResponses(readFile(t, accessGoldenFile))
	cluster := harness.Start(t, harness.Options{Controllers: 1, Brokers: 1, Secure: true, Set: []string{
		"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1",
		"auto.create.topics.enable=true", "delegation.token.secret.key=secret of the comparison",
		"broker.session.timeout.ms=60000", "broker.heartbeat.interval.ms=200", // fencing would change the leader epochs
	}})
	password, err := cluster.Secrets().Password()
	if err != nil {
		t.Fatal(err)
	}
	secured := Secured{AdminPassword: password, Dial: func(ctx context.Context) (net.Conn, error) {
		return cluster.AdminTLS().Dial(ctx, cluster.BootstrapServers()[0])
	}}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	checkEveryAPIHasAProbe(ctx, t, secured)
	ours, err := AskAsEveryUser(ctx, secured)
	if err != nil {
		t.Fatal(err)
	}
	faults, excused := compareAccess(ours, kafkas, excusedFields(readFile(t, "../../../docs/reference/divergence.md")))
	for _, fault := range faults {
		t.Error(fault)
	}
	t.Logf("%d requests by %d users; %d responses have a documented difference", len(ours), len(Users()), excused)
}

func checkEveryAPIHasAProbe(ctx context.Context, t *testing.T, cluster Secured) {
	t.Helper()
	f := newFixture(cluster)
	defer f.close()
	resp, err := f.send(ctx, superUser, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		t.Fatal(err)
	}
	probed := []kmsg.Key{kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate} // these precede authentication
	for _, p := range Probes() {
		probed = append(probed, p.Key)
	}
	for _, api := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		if !slices.Contains(probed, kmsg.Key(api.ApiKey)) {
			t.Errorf("%s has no probe: add one and run make record-kafka", kmsg.NameForKey(api.ApiKey))
		}
	}
}

// excusedFields returns the fields that may differ, by probe.
// It reads lines such as "* Probe `Fetch by id` (A, B): why".
func excusedFields(document string) map[string][]string {
	fields := map[string][]string{}
	for _, m := range regexp.MustCompile("(?m)^\\* Probe `([^`]+)` \\(([^)]+)\\): .+$").FindAllStringSubmatch(document, -1) {
		fields[m[1]] = strings.Split(m[2], ", ")
	}
	return fields
}

// compareAccess lists undocumented differences, and documented ones that no longer exist. No difference is excused for
// a user that Kafka treats like the user without rights, and a missing denial is never excused.
func compareAccess(ours, kafkas Responses, excuses map[string][]string) (faults []string, excused int) {
	unused := maps.Clone(excuses)
	for _, request := range slices.Sorted(maps.Keys(ours)) {
		probe, reported := request[:strings.LastIndex(request, " v")], false
		for _, user := range Users() {
			switch our, kafka := ours[request][user], kafkas[request][user]; {
			case our == kafka:
			case kafka != kafkas[request]["none"] && denials(our) >= denials(kafka) &&
				withoutFields(our, excuses[probe]) == withoutFields(kafka, excuses[probe]):
				delete(unused, probe)
				excused++
			case !reported:
				faults, reported = append(faults, fmt.Sprintf("%s as %s\nKafka: %s\nSkiff: %s", request, user, kafka, our)), true
			}
		}
	}
	for probe := range unused {
		faults = append(faults,
			fmt.Sprintf("docs/reference/divergence.md lists a difference for %q that does not occur", probe))
	}
	return faults, excused
}

var denialField = regexp.MustCompile(`"ErrorCode":(29|30|31|53|65)\b`)

// denials counts the codes that end in AUTHORIZATION_FAILED.
func denials(response string) int { return len(denialField.FindAllString(response, -1)) }

// withoutFields removes fields at every level of a response.
func withoutFields(response string, fields []string) string {
	var tree any
	if json.Unmarshal([]byte(response), &tree) != nil {
		return response
	}
	removeFields(tree, fields)
	return string(text(tree))
}

func removeFields(tree any, fields []string) {
	switch tree := tree.(type) {
	case []any:
		for _, item := range tree {
			removeFields(item, fields)
		}
		slices.SortFunc(tree, func(a, b any) int { return bytes.Compare(text(a), text(b)) })
	case map[string]any:
		maps.DeleteFunc(tree, func(name string, _ any) bool { return slices.Contains(fields, name) })
		for _, value := range tree {
			removeFields(value, fields)
		}
	}
}

func TestAccessComparisonFindsDifferences(t *testing.T) {
	const golden = "Fetch v4\n\t*: {\"Code\":29}\n\tTopic.Read: {\"ErrorCode\":30,\"Size\":1}\n"
	for name, c := range map[string]struct {
		from, to, document string
		faults             int
	}{
		"equal":                      {},
		"another field":              {":1", ":2", "", 1},
		"a documented field":         {":1", ":2", "* Probe `Fetch` (Size): why", 0},
		"an outdated line":           {"", "", "* Probe `Fetch` (Size): why", 1},
		"a right that allows more":   {"Topic.Read", "Topic.Read Topic.Write", "* Probe `Fetch` (Size, Code, ErrorCode): why", 2},
		"a missing denial":           {":30", ":3", "* Probe `Fetch` (ErrorCode): why", 2},
		"a version without a record": {"v4", "v5", "", 1},
	} {
		faults, _ := compareAccess(ParseResponses(strings.Replace(golden, c.from, c.to, 1)),
			ParseResponses(golden), excusedFields(c.document))
		if len(faults) != c.faults {
			t.Errorf("%s: got %q, want %d faults", name, faults, c.faults)
		}
	}
}
