package daemon

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/internal/pagetest"
	"github.com/skiffmq/skiff/internal/tlsfiles"
	"github.com/skiffmq/skiff/quorum"
	"github.com/skiffmq/skiff/quorum/quorumtest"
)

const metricsPage = "../../../../docs/reference/metrics.md"

// descText matches the string form of a prometheus.Desc, which has no accessors.
var descText = regexp.MustCompile(`fqName: "(\w+)", help: (".*"), constLabels: \{\}, variableLabels: \{(.*)\}\}`)

// metricRows returns a table row for each metric of a collector, by name.
func metricRows(t *testing.T, c prometheus.Collector) map[string]string {
	t.Helper()
	descriptions := make(chan *prometheus.Desc)
	go func() {
		c.Describe(descriptions)
		close(descriptions)
	}()
	rows := map[string]string{}
	for d := range descriptions {
		m := descText.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("%s does not match %s", d, descText)
		}
		help, err := strconv.Unquote(m[2])
		if err != nil {
			t.Fatal(err)
		}
		rows[m[1]] = pagetest.Row(pagetest.Code(m[1]), strings.ReplaceAll(m[3], ",", ", "), help)
	}
	return rows
}

func metricTable(title string, rows map[string]string) string {
	page := "\n## " + title + "\n" + pagetest.Header("metric", "labels", "meaning")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		page += rows[name]
	}
	return page
}

func TestReferenceOfMetrics(t *testing.T) {
	var ofQuorum map[string]string
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		quorumtest.New(t, 1, func(cfg *quorum.Config) { cfg.Registerer = registry })
		ofQuorum = metricRows(t, registry)
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			if ofQuorum[f.GetName()] == "" {
				t.Errorf("%s is collected, but not described", f.GetName())
			}
		}
	})
	ofTLS := metricRows(t, tlsfiles.Set{})
	maps.DeleteFunc(ofQuorum, func(name, _ string) bool { return ofTLS[name] != "" })
	ofBoth := metricRows(t, buildMetric())
	maps.Copy(ofBoth, ofTLS)
	pagetest.Check(t, metricsPage, metricTable("Quorum nodes", ofQuorum)+
		metricTable("Brokers", metricRows(t, brokerd.NewCollector(nil)))+metricTable("Both", ofBoth))
}

// An alert on a misspelled metric never fires.
func TestAlertsAndQueriesUseExistingMetrics(t *testing.T) {
	var text string
	for _, path := range []string{
		metricsPage, "../../../../docs/operate/monitoring.md", "../../../../packaging/helm/skiff/files/alerts.yml",
	} {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		text += string(b)
	}
	for _, name := range regexp.MustCompile(`\b(kafka|skiff)_\w+\*?`).FindAllString(text, -1) {
		if name == "kafka_exporter" || strings.HasSuffix(name, "*") {
			continue // a program, or a prefix
		}
		if !strings.Contains(text, "\n|`"+strings.TrimSuffix(name, "_bucket")+"`|") {
			t.Errorf("%s is not in the tables of docs/reference/metrics.md", name)
		}
	}
}
