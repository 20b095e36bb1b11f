package rules_test

import (
	"bufio"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// scenarios is how many promises quorum/controller/testdata/scenarios.md has.
const scenarios = 86

var (
	scenarioRow  = regexp.MustCompile(`^\| T(\d+) \|([^|]*)\|([^|]*)\|$`)
	scenarioTest = regexp.MustCompile("`([^`]+)`")
)

// The scenarios in quorum/controller/testdata/scenarios.md must be numbered consecutively, and every test that they name must exist.
func TestEveryScenarioHasItsTest(t *testing.T) {
	f, err := os.Open(root + "/quorum/controller/testdata/scenarios.md")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	tests := testFunctions{}
	next := 1
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if !strings.HasPrefix(lines.Text(), "| T") {
			continue
		}
		row := scenarioRow.FindStringSubmatch(lines.Text())
		if row == nil {
			t.Errorf("no row of three columns: %s", lines.Text())
			continue
		}
		if row[1] != strconv.Itoa(next) {
			t.Fatalf("T%s stands where T%d belongs", row[1], next)
		}
		next++
		named := scenarioTest.FindAllStringSubmatch(row[3], -1)
		found := 0
		for _, n := range named {
			if strings.Contains(n[1], "/") || strings.Contains(n[1], ".") {
				found++
				tests.want(t, row[1], n[1])
			}
		}
		if found == 0 {
			t.Errorf("T%s names no test", row[1])
		}
		if strings.TrimSpace(row[2]) == "" {
			t.Errorf("T%s promises nothing", row[1])
		}
	}
	if next != scenarios+1 {
		t.Errorf("%d scenarios, want %d", next-1, scenarios)
	}
}

// testFunctions caches the names of the test functions, by package.
type testFunctions map[string]map[string]bool

// want fails the test unless name is an existing script file or test function.
func (f testFunctions) want(t *testing.T, scenario, name string) {
	t.Helper()
	if strings.HasSuffix(name, ".txt") {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Errorf("T%s: %v", scenario, err)
		}
		return
	}
	at := strings.LastIndexByte(name, '.')
	if at < 0 {
		t.Errorf("T%s: %q is neither a script nor PACKAGE.TEST", scenario, name)
		return
	}
	pkg, test := name[:at], name[at+1:]
	if f[pkg] == nil {
		f[pkg] = testsIn(t, filepath.Join(root, pkg))
	}
	if !f[pkg][test] {
		t.Errorf("T%s: package %s has no %s", scenario, pkg, test)
	}
}

// testsIn reads the test functions of a directory.
func testsIn(t *testing.T, dir string) map[string]bool {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*_test.go"))
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range file.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && strings.HasPrefix(fn.Name.Name, "Test") {
				found[fn.Name.Name] = true
			}
		}
	}
	return found
}
