package rules_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const documentsMax = 75

// wordBudgets limits the words of the documents, as `wc -w` counts them. A new feature brings its own budget.
var wordBudgets = []struct {
	places string // files or folders; none means the whole tree
	words  int
}{
	{"", 110_000},
	{"README.md", 800},
	{"ARCHITECTURE.md", 3_000},
	{"HACKING.md", 1_400},
	{"SECURITY.md", 1_000},
	{"CHANGELOG.md", 100},
	{"docs/README.md", 300},
	{"docs/use docs/operate", 28_000},
	{"docs/reference", 35_000},
	{"docs/internals", 33_500},
	{"docs/internals/design", 12_000},
	{"test/README.md", 300},
	{"test/bench/RESULTS.md", 6_000},
}

// overBudget returns a finding for each budget that the documents exceed. texts has them by their path from here.
func overBudget(texts map[string]string) (findings []string) {
	if len(texts) > documentsMax {
		findings = append(findings, fmt.Sprintf("there are %d documents, the limit is %d", len(texts), documentsMax))
	}
	for _, budget := range wordBudgets {
		words := 0
		for path, text := range texts {
			has := func(place string) bool { return under(path, root+"/"+place) }
			if budget.places == "" || slices.ContainsFunc(strings.Fields(budget.places), has) {
				words += len(strings.Fields(text))
			}
		}
		if words > budget.words {
			findings = append(findings, fmt.Sprintf("./%s: %d words, the limit is %d", budget.places, words, budget.words))
		}
	}
	return findings
}

func TestDocumentsKeepTheirBudgets(t *testing.T) {
	planted := map[string]string{}
	for i := range documentsMax + 1 {
		planted[fmt.Sprint(root, "/docs/operate/", i)] = strings.Repeat("word ", 400)
	}
	if got := overBudget(planted); len(got) != 2 {
		t.Fatalf("got %q, want too many documents, and too many words in the guides", got)
	}
	for _, finding := range overBudget(documents(t)) {
		t.Error(finding)
	}
}
