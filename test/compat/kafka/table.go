package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// The generated part of the page stands between these lines.
const (
	tableStart = "<!-- `make long SUITE=kafka` writes the tables from here. -->\n"
	tableEnd   = "\n<!-- End of the tables. -->\n"
)

// table returns the counts as Markdown: first the totals, then the causes of each kind.
func (rep report) table() string {
	total := func(k kind) int { return rep.count(func(c cause) bool { return c.kind == k }) }
	var b strings.Builder
	b.WriteString("\n| result | tests |\n|---|---:|\n")
	fmt.Fprintf(&b, "| **pass** | **%d** |\n", rep.passed)
	fmt.Fprintf(&b, "| need a feature that Skiff does not have | %d |\n", total(missing))
	fmt.Fprintf(&b, "| meet a [documented difference](divergence.md) | %d |\n", total(differs))
	fmt.Fprintf(&b, "| **tests of behaviour that a client can see** | **%d** |\n",
		rep.passed+total(missing)+total(differs))
	fmt.Fprintf(&b, "| need Kafka's JVM | %d |\n", total(needsJVM))
	fmt.Fprintf(&b, "| start no server, or skip themselves | %d |\n", rep.irrelevant)
	rep.writeCauses(&b, missing, "missing feature")
	rep.writeCauses(&b, differs, "row of [divergence.md](divergence.md)")
	rep.writeCauses(&b, needsJVM, "what the test needs of Kafka's JVM")
	return b.String()
}

func (rep report) writeCauses(b *strings.Builder, k kind, title string) {
	fmt.Fprintf(b, "\n| %s | tests |\n|---|---:|\n", title)
	for _, c := range slices.SortedFunc(maps.Keys(rep.byCause), func(x, y cause) int {
		return cmp.Or(rep.byCause[y]-rep.byCause[x], cmp.Compare(x.title(), y.title()))
	}) {
		if c.kind == k {
			fmt.Fprintf(b, "| %s | %d |\n", c.title(), rep.byCause[c])
		}
	}
}

func (c cause) title() string {
	if c.notRun {
		return c.name + " (not run)"
	}
	return c.name
}

// writePage replaces the generated part of the page at path.
func writePage(path, table string) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(page), tableStart)
	_, after, found := strings.Cut(rest, tableEnd)
	if !found {
		return fmt.Errorf("%s lacks the lines %q and %q", path, tableStart, tableEnd)
	}
	return os.WriteFile(path, []byte(before+tableStart+table+tableEnd+after), 0o644)
}
