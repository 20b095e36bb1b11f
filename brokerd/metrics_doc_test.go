package brokerd

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

// docs/reference/metrics.md must list every broker metric with its help text.
func TestEveryMetricIsDescribed(t *testing.T) {
	doc, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	descriptions := make(chan *prometheus.Desc)
	go func() {
		NewCollector(nil).Describe(descriptions)
		close(descriptions)
	}()
	n := 0
	for d := range descriptions {
		n++
		name, help := fieldOf(d.String(), "fqName: "), fieldOf(d.String(), "help: ")
		if line := "| `" + name + "` | " + help + " |"; !strings.Contains(string(doc), line) {
			t.Errorf("%s", line)
		}
	}
	if n < 20 {
		t.Errorf("%d metrics described", n)
	}
}

// An alert on a misspelled metric never fires.
func TestAlertsAndQueriesUseExistingMetrics(t *testing.T) {
	var text string
	for _, path := range []string{"../docs/reference/metrics.md", "../docs/operate/alerts.yml"} {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		text += string(b)
	}
	for _, name := range regexp.MustCompile(`\b(kafka|skiff)_\w+`).FindAllString(text, -1) {
		if !strings.Contains(text, "\n| `"+strings.TrimSuffix(name, "_bucket")+"` |") {
			t.Errorf("%s is not in the tables of docs/reference/metrics.md", name)
		}
	}
}

// fieldOf extracts a quoted field from the string form of a prometheus.Desc, which has no accessors.
func fieldOf(text, field string) string {
	_, rest, _ := strings.Cut(text, field+`"`)
	value, _, _ := strings.Cut(rest, `"`)
	return value
}
