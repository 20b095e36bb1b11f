package rules_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	methodsMax = 60
	// toolLinesMax limits each package of cmd/app, without its tests.
	toolLinesMax = 5500
	// Fewer than one line in a hundred may be longer than columnsMax. That leaves room for messages, which are easier
	// to search for in one piece. A tab counts as one column.
	columnsMax = 120
)

// largeTypes has every type with more than methodsMax methods, and their number. Split a type before you add it here.
// A number rises only with a reason in the commit message.
var largeTypes = map[string]int{
	"brokerd.Broker":             64,
	"brokerd/group/state.Groups": 97,
	"brokerd/kafka.Server":       144,
	"brokerd/kafka.conn":         65,
	"brokerd/partlog.Log":        165,
	"brokerd/replica.Partition":  131,
	"fsm.Image":                  89,
	"quorum/active.Core":         71,
	"quorum/client.Client":       101,
	"quorum/controller.Env":      103,
	"test/sim.Sim":               73,
	"test/sim.broker":            69,
	"test/sim.checker":           81,
}

// countMethods returns the number of methods of each type, as DIRECTORY.NAME. It omits those that only tests have, and
// counts a method once if it has a version for each platform.
func countMethods(sources []source) map[string]int {
	counts, seen := map[string]int{}, map[string]bool{}
	for _, s := range sources {
		for _, declaration := range s.file.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok || f.Recv == nil || strings.HasSuffix(s.path, "_test.go") {
				continue
			}
			owner := path.Dir(s.path) + "." + identifiers(f.Recv.List[0].Type)[0]
			if method := owner + "." + f.Name.Name; !seen[method] {
				seen[method] = true
				counts[owner]++
			}
		}
	}
	return counts
}

func checkMethodCounts(counts, listed map[string]int) (findings []string) {
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if _, ok := listed[name]; !ok && counts[name] > methodsMax {
			findings = append(findings, fmt.Sprintf("%s has %d methods, the limit is %d", name, counts[name], methodsMax))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		switch {
		case counts[name] <= methodsMax:
			findings = append(findings, name+" is small now: remove it from largeTypes")
		case under(path.Dir(name), "cmd"):
			findings = append(findings, name+" must be split: cmd has no large types")
		case counts[name] != listed[name]:
			findings = append(findings, fmt.Sprintf("%s has %d methods, largeTypes has %d", name, counts[name], listed[name]))
		}
	}
	return findings
}

func TestTypesHaveFewMethods(t *testing.T) {
	for _, finding := range checkMethodCounts(countMethods(parseSources(t)), largeTypes) {
		t.Error(finding)
	}
}

func TestLargeTypesAreFound(t *testing.T) {
	const text = "package p; func (*T[K]) a() {}; func (t T[K]) b() {}; func (T[K]) b() {}; func c() {}"
	file, err := parser.ParseFile(token.NewFileSet(), "", text, 0)
	got := countMethods([]source{{path: "p/t.go", file: file}, {path: "q/t_test.go", file: file}})
	if err != nil || !maps.Equal(got, map[string]int{"p.T": 2}) {
		t.Errorf("got %v and %v, want two methods of p.T", got, err)
	}
	counts := map[string]int{"p.fine": 60, "p.listed": 61, "p.new": 61, "p.grown": 62, "p.small": 60, "cmd/app.T": 61}
	listed := map[string]int{"p.listed": 61, "p.grown": 61, "p.small": 61, "cmd/app.T": 61}
	if got := checkMethodCounts(counts, listed); len(got) != 4 {
		t.Errorf("got %q, want the types that are new, have grown, are small, and are in cmd", got)
	}
}

// lineCount counts the lines of some files, and those that are longer than columnsMax.
type lineCount struct{ all, long int }

func (c lineCount) plus(text string) lineCount {
	for line := range strings.Lines(text) {
		c.all++
		if utf8.RuneCountInString(strings.TrimSuffix(line, "\n")) > columnsMax {
			c.long++
		}
	}
	return c
}

func TestFewLinesAreLongAndToolPackagesAreSmall(t *testing.T) {
	fits := strings.Repeat("µ", columnsMax)
	if got := (lineCount{}).plus(fits + "\n" + fits + ".\n"); got != (lineCount{all: 2, long: 1}) {
		t.Fatalf("got %+v, want one long line of two", got)
	}
	kinds, tools := map[string]lineCount{}, map[string]lineCount{}
	for _, s := range parseSources(t) {
		text, kind := readText(t, path.Join(root, s.path)), "tests"
		if s.isProduct() {
			kind = "product"
		}
		kinds[kind] = kinds[kind].plus(text)
		if dir := path.Dir(s.path); s.isProduct() && under(dir, "cmd/app") {
			tools[dir] = tools[dir].plus(text)
		}
	}
	for kind, n := range kinds {
		if n.long*100 >= n.all {
			t.Errorf("%d of %d lines of the %s have more than %d columns, want fewer than 1 %%", n.long, n.all, kind, columnsMax)
		}
	}
	for dir, n := range tools {
		if n.all > toolLinesMax {
			t.Errorf("%s has %d lines, the limit is %d", dir, n.all, toolLinesMax)
		}
	}
}
