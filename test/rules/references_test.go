package rules_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	// namedTest matches a test, and the directory of its package if that precedes it with a dot.
	namedTest = regexp.MustCompile(`(?:\b(?:brokerd|cmd|fsm|internal|quorum|test)(?:/\w+)*\.)?\bTest[A-Z]\w+`)
	namedFile = regexp.MustCompile(
		`(?:^|[^\w/.-])((?:brokerd|cmd|fsm|internal|packaging|proto|quorum|skifftest|test)/[\w/.-]+\.(?:go|txt|proto|sh))\b`)
	// namedRecord matches a citation of a decision record. Decisions are headings in docs/internals/design.
	namedRecord = regexp.MustCompile(`\bADRs?\b`)
	// namedPage matches a path from the top of the tree, as in: "Two quorums" in docs/operate/recovery.md.
	namedPage    = regexp.MustCompile(`(?:"([^"\n]+)" (?:in|of) |^|[^\w/.-])(docs/[\w/.-]+\.(?:md|yml)|(?:ARCHITECTURE|HACKING|SECURITY)\.md)(?:#([\w-]+))?`)
	relativeLink = regexp.MustCompile(`\]\(([\w./-]*)(?:#([\w-]+))?\)`)

	codeBlock   = regexp.MustCompile("(?ms)^```.*?^```")
	heading     = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor = regexp.MustCompile(`[^\w -]`)
)

// anchor returns the fragment with which GitHub links to a heading.
func anchor(title string) string {
	return strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(title), ""), " ", "-")
}

// exists reports whether there is a file at path, with a heading for the fragment unless that is empty.
func exists(path, fragment string) bool {
	if fragment == "" {
		_, err := os.Stat(path)
		return err == nil
	}
	text, err := os.ReadFile(path)
	headings := heading.FindAllStringSubmatch(codeBlock.ReplaceAllString(string(text), ""), -1)
	return err == nil && slices.ContainsFunc(headings, func(m []string) bool { return anchor(m[1]) == fragment })
}

// missingPages returns the pages, sections and decision records that a text names and that do not exist.
func missingPages(text string) (missing []string) {
	for _, m := range namedPage.FindAllStringSubmatch(text, -1) {
		if !exists(filepath.Join(root, m[2]), anchor(m[1])+m[3]) {
			missing = append(missing, strings.TrimSpace(m[0]))
		}
	}
	return append(missing, namedRecord.FindAllString(text, -1)...)
}

// missingCode returns the tests and source files that a text names and that do not exist.
func missingCode(text string, functions map[string]bool) []string {
	missing := slices.DeleteFunc(namedTest.FindAllString(text, -1), func(name string) bool {
		return functions[name] || strings.Contains(text, "func "+name) // an example defines its own test
	})
	for _, m := range namedFile.FindAllStringSubmatch(text, -1) {
		if !exists(filepath.Join(root, m[1]), "") {
			missing = append(missing, m[1])
		}
	}
	return missing
}

// brokenLinks returns the links of the document at path that lead to no file or no heading.
func brokenLinks(text, path string) (broken []string) {
	for _, m := range relativeLink.FindAllStringSubmatch(text, -1) {
		target := path
		if m[1] != "" {
			target = filepath.Join(filepath.Dir(path), m[1])
		}
		if !exists(target, m[2]) {
			broken = append(broken, m[0][1:])
		}
	}
	return broken
}

// functionNames returns the names of all functions, including the tests, alone and as DIRECTORY.NAME.
func functionNames(sources []source) map[string]bool {
	names := map[string]bool{}
	for _, s := range sources {
		for _, declaration := range s.file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok {
				names[f.Name.Name], names[filepath.Dir(s.path)+"."+f.Name.Name] = true, true
			}
		}
	}
	return names
}

// documents returns the text of every Markdown file in the folders of topLevel, by path.
func documents(t *testing.T) map[string]string {
	t.Helper()
	return readFiles(t, func(path string) bool { return strings.HasSuffix(path, ".md") })
}

// readFiles returns the text of the selected files in the folders of topLevel, by path.
func readFiles(t *testing.T, selected func(path string) bool) map[string]string {
	t.Helper()
	texts := map[string]string{}
	for _, name := range topLevel {
		err := filepath.WalkDir(filepath.Join(root, name), func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.Type().IsRegular() && selected(path) {
				texts[path] = readText(t, path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return texts
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// scenariosPage lists the behaviours of Kafka's controller, numbered from T1 to T<scenarios>.
const (
	scenariosPage = root + "/quorum/controller/testdata/scenarios.md"
	scenarios     = 86
)

// testedScenario matches a row with a number, a behaviour, and at least one script or test.
var testedScenario = regexp.MustCompile(
	"(?m)^\\| T(\\d+) \\| [^|\\s][^|\\n]*\\|[^|\\n]*\\.(?:txt|Test\\w+)`[^|\\n]*\\|$")

// testedScenarios returns the number of rows that name a test, up to the first gap in their numbers.
func testedScenarios(text string) (n int) {
	for _, row := range testedScenario.FindAllStringSubmatch(text, -1) {
		if row[1] != strconv.Itoa(n+1) {
			break
		}
		n++
	}
	return n
}

// TestDocumentsNameWhatExists keeps the documents correct when tests, files and headings are renamed.
func TestDocumentsNameWhatExists(t *testing.T) {
	functions := functionNames(parseSources(t))
	for path, text := range documents(t) {
		for _, name := range slices.Concat(missingPages(text), missingCode(text, functions), brokenLinks(text, path)) {
			t.Errorf("%s names %s, which does not exist", path, name)
		}
	}
	if n := testedScenarios(readText(t, scenariosPage)); n != scenarios {
		t.Errorf("%s names tests for T1 to T%d, want up to T%d", scenariosPage, n, scenarios)
	}
}

// missingReferences checks the comments of a Go file, and the pages that its strings name. Strings often name files
// and tests that are only examples.
func (s source) missingReferences(functions map[string]bool) (missing []string) {
	for _, group := range s.file.Comments {
		text := strings.ReplaceAll(group.Text(), "\n", " ")
		missing = slices.Concat(missing, missingPages(text), missingCode(text, functions))
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			if text, err := strconv.Unquote(literal.Value); err == nil {
				missing = append(missing, missingPages(text)...)
			}
		}
		return true
	})
	return missing
}

func TestCommentsAndMessagesNameWhatExists(t *testing.T) {
	sources := parseSources(t)
	functions := functionNames(sources)
	for _, s := range sources {
		for _, name := range s.missingReferences(functions) {
			t.Errorf("%s names %s, which does not exist", s.path, name)
		}
	}
}

// TestOtherFilesNamePagesThatExist covers schemas, scripts, YAML and test data.
func TestOtherFilesNamePagesThatExist(t *testing.T) {
	other := func(path string) bool {
		return !strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, ".md") &&
			!strings.HasPrefix(path, root+"/test/rules/testdata/")
	}
	for path, text := range readFiles(t, other) {
		if strings.ContainsRune(text, 0) {
			continue // a binary file
		}
		for _, name := range missingPages(text) {
			t.Errorf("%s names %s, which does not exist", path, name)
		}
	}
}

func TestBrokenReferencesAreFound(t *testing.T) {
	const path = "testdata/references.txt"
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	text := readText(t, path)
	got := slices.Concat(source{path, set, file}.missingReferences(map[string]bool{t.Name(): true}),
		brokenLinks(text, root+"/README.md"))
	right := func(name string) bool {
		return !strings.Contains(strings.ToLower(name), "gone") && !namedRecord.MatchString(name)
	}
	if len(got) != 10 || slices.ContainsFunc(got, right) {
		t.Errorf("got %q, want the 10 references in %s to what is gone", got, path)
	}
	if got := missingCode("fsm."+t.Name()+" test/rules."+t.Name(),
		functionNames(parseSources(t))); !slices.Equal(got, []string{"fsm." + t.Name()}) {
		t.Errorf("got %q, want the test of the wrong package", got)
	}
	if n := testedScenarios("| T1 | a | `a.txt` |\n| T2 | b | differs |\n| T3 | c | `c.txt` |"); n != 1 {
		t.Errorf("%d scenarios count as tested, want only the first", n)
	}
}

// unlinked returns the paths to which an index in dir has no link.
func unlinked(index, dir string, paths []string) []string {
	return slices.DeleteFunc(paths, func(path string) bool {
		return strings.Contains(index, "]("+strings.TrimPrefix(path, dir+"/")+")")
	})
}

func TestIndexesListEveryPage(t *testing.T) {
	got := unlinked("[a](x/a.md), x/b.md", "d", []string{"d/x/a.md", "d/x/b.md"})
	if !slices.Equal(got, []string{"d/x/b.md"}) {
		t.Fatalf("got %q, want the page without a link", got)
	}
	const dir = root + "/docs"
	for _, pattern := range []string{"*/*.md", "*/design/*.md", "*/formats/*.md"} {
		paths, err := filepath.Glob(dir + "/" + pattern)
		if err != nil || len(paths) == 0 {
			t.Fatalf("%s has no %s: %v", dir, pattern, err)
		}
		for _, path := range unlinked(readText(t, dir+"/README.md"), dir, paths) {
			t.Errorf("add a link to %s to %s/README.md", path, dir)
		}
	}
}
