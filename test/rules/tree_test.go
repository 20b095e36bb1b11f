package rules_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Size limits of hand-written Go code, in lines.
const (
	fileLinesMax     = 500
	functionLinesMax = 60
)

// topLevel lists everything at the top of the tree. A newcomer sees this first, so it stays short.
var topLevel = []string{
	".ci", ".gitignore", ".golangci.yml",
	"ARCHITECTURE.md", "CHANGELOG.md", "HACKING.md", "LICENSE", "Makefile", "README.md", "SECURITY.md",
	"buf.yaml", "go.mod", "go.sum",
	"brokerd", "cmd", "docs", "fsm", "internal", "packaging", "proto", "quorum", "skifftest", "test",
}

// folders lists the folders of cmd and test. A new package goes into one of them.
var folders = map[string][]string{
	"cmd":  {"app", "brokerd", "quorumd", "skiff"},
	"test": {"bench", "compat", "deploy", "e2e", "faults", "harness", "rules", "sim"},
}

// source is a parsed Go file.
type source struct {
	path string // relative to the top of the tree
	set  *token.FileSet
	file *ast.File
}

func (s source) isProduct() bool {
	return !strings.HasSuffix(s.path, "_test.go") && !under(s.path, "test")
}

// parsedSources is the result of parseSources. No test of this package is parallel, or changes it.
var parsedSources []source

// parseSources parses the hand-written Go files of all packages, whatever their build tags.
func parseSources(t *testing.T) []source {
	t.Helper()
	if parsedSources != nil {
		return parsedSources
	}
	var sources []source
	set := token.NewFileSet()
	// packaging is a separate module
	for _, layer := range append([]string{"packaging/release", "packaging/test"}, layers...) {
		paths, err := filepath.Glob(filepath.Join(root, layer, "*.go"))
		if err != nil || len(paths) == 0 {
			t.Fatalf("package %s has no Go files: %v", layer, err)
		}
		for _, path := range paths {
			if strings.HasSuffix(path, ".pb.go") {
				continue
			}
			file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution|parser.ParseComments)
			if err != nil {
				t.Fatal(err)
			}
			sources = append(sources, source{strings.TrimPrefix(filepath.ToSlash(path), root+"/"), set, file})
		}
	}
	parsedSources = sources
	return sources
}

// oversized returns a finding if the file is too long, and one for each function that is.
func (s source) oversized() []string {
	var findings []string
	file := s.set.File(s.file.Pos())
	if lines := file.LineCount(); lines > fileLinesMax {
		findings = append(findings, fmt.Sprintf("%s has %d lines, the limit is %d", s.path, lines, fileLinesMax))
	}
	for _, declaration := range s.file.Decls {
		lines := file.Line(declaration.End()) - file.Line(declaration.Pos()) + 1
		if f, ok := declaration.(*ast.FuncDecl); ok && lines > functionLinesMax {
			findings = append(findings,
				fmt.Sprintf("%s: %s has %d lines, the limit is %d", s.path, f.Name, lines, functionLinesMax))
		}
	}
	return findings
}

func TestFilesAndFunctionsAreShort(t *testing.T) {
	set := token.NewFileSet()
	long, err := parser.ParseFile(set, "long.go", "package p; func f() {"+strings.Repeat("\n", fileLinesMax)+"}", 0)
	if err != nil {
		t.Fatal(err)
	}
	if got := (source{"long.go", set, long}).oversized(); len(got) != 2 {
		t.Fatalf("a long file with a long function gives %q, want two findings", got)
	}
	for _, s := range parseSources(t) {
		for _, finding := range s.oversized() {
			t.Error(finding)
		}
	}
}

// unlistedAtTop returns the paths whose first element is not in topLevel.
func unlistedAtTop(paths []string) []string {
	return slices.DeleteFunc(paths, func(path string) bool {
		first, _, _ := strings.Cut(path, "/")
		return slices.Contains(topLevel, first)
	})
}

func TestTopOfTheTreeHasNoNewFiles(t *testing.T) {
	if got := unlistedAtTop([]string{"go.mod", "fsm/apply.go", "client.whl"}); !slices.Equal(got, []string{"client.whl"}) {
		t.Fatalf("got %q, want the unlisted file", got)
	}
	out, err := exec.Command("git", "-C", root, "ls-files", "-z").Output()
	if err != nil {
		skipOutsideCI(t, "this is not a git checkout: "+err.Error())
	}
	for _, path := range unlistedAtTop(strings.FieldsFunc(string(out), func(r rune) bool { return r == 0 })) {
		t.Errorf("%s is new at the top of the tree: move it into a directory, or add it to topLevel", path)
	}
}

func TestCmdAndTestHaveNoNewFolders(t *testing.T) {
	for _, layer := range layers {
		if parts := strings.Split(layer, "/"); folders[parts[0]] != nil && !slices.Contains(folders[parts[0]], parts[1]) {
			t.Errorf("%s is in a new folder: move it into one of %q", layer, folders[parts[0]])
		}
	}
}
