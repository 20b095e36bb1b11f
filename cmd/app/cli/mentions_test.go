package cli

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
)

// These tests collect every skiff command mentioned in messages, help texts and documents. They check that the real
// command tree accepts its flags and arguments. No command is executed.

// placeholder matches words such as NAME, KEY=VALUE and HOST:PORT.
var placeholder = regexp.MustCompile(`^[A-Z]+([@=:/,|][A-Z]+)*(,?\.\.\.)?$`)

// splitCommand splits a command line into words. Placeholders become "1", which is a valid number, name and path.
func splitCommand(line string) []string {
	line, _, _ = strings.Cut(line, " #")
	line = regexp.MustCompile(`%[a-z]`).ReplaceAllString(line, "X")
	line = regexp.MustCompile(`\$[A-Z]+`).ReplaceAllString(line, "X")
	var words []string
	for _, word := range strings.Fields(line) {
		if strings.ContainsAny(word, "|;&><") && !strings.Contains(word, "://") && !placeholder.MatchString(word) {
			break // the rest is shell syntax
		}
		word = strings.Trim(word, `"'`)
		if placeholder.MatchString(word) {
			word = regexp.MustCompile(`[A-Z]+`).ReplaceAllString(strings.TrimRight(word, "."), "1")
		}
		words = append(words, word)
	}
	return words
}

// checkCommandLine returns an error if a full command line is invalid.
func checkCommandLine(line string) error {
	words := splitCommand(line)[1:]
	if _, rest, err := sharedTree().Find(words); err != nil || len(rest) == 0 {
		return err // without a rest, only the command's name is mentioned
	}
	cmd, rest, err := Command().Find(words)
	if err != nil {
		return err
	}
	cmd.InitDefaultHelpFlag()
	if err := cmd.ParseFlags(rest); err != nil {
		return err
	}
	if help, err := cmd.Flags().GetBool("help"); help || err != nil {
		return err
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}

// findCommands returns the full commands in backticks, and the prefixes of commands mentioned in running text.
func findCommands(text string) (whole, begun []string) {
	quoted := regexp.MustCompile("`(?:bin/)?(skiff [^`]+)`")
	for _, m := range quoted.FindAllStringSubmatch(text, -1) {
		whole = append(whole, m[1])
	}
	rest := quoted.ReplaceAllString(text, "")
	for _, m := range regexp.MustCompile(`\bskiff( [a-z]+)( [a-z][a-z-]*)?( --[a-z-]+)*`).FindAllStringSubmatch(rest, -1) {
		begun = append(begun, m[0])
	}
	return whole, begun
}

// checkPrefix checks that the command and flags in a prefix exist. Words after a leaf command are treated as prose.
func checkPrefix(begin string) error {
	begin, flags, _ := strings.Cut(begin, " --")
	cmd, rest, err := sharedTree().Find(strings.Fields(begin)[1:])
	if err != nil {
		return err
	}
	if cmd.HasSubCommands() && len(rest) > 0 {
		return fmt.Errorf("%s has no command %q", cmd.CommandPath(), rest[0])
	}
	for flag := range strings.SplitSeq(flags, " --") {
		if flag != "" && flag != "help" && cmd.Flag(flag) == nil {
			return fmt.Errorf("%s has no flag --%s", cmd.CommandPath(), flag)
		}
	}
	return nil
}

// constant evaluates a string expression, substituting X for parts that are not literals.
func constant(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		if e.Kind == token.STRING {
			text, err := strconv.Unquote(e.Value)
			if err == nil {
				return text
			}
		}
	case *ast.BinaryExpr:
		return constant(e.X) + constant(e.Y)
	case *ast.ParenExpr:
		return constant(e.X)
	}
	return "X"
}

// literals calls each for every string in a Go file. A concatenation counts as one string.
func literals(t *testing.T, path string, each func(at token.Position, text string)) {
	t.Helper()
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		switch e := n.(type) {
		case *ast.BinaryExpr:
			if e.Op == token.ADD {
				each(set.Position(e.Pos()), constant(e))
				return false
			}
		case *ast.BasicLit:
			if e.Kind == token.STRING {
				each(set.Position(e.Pos()), constant(e))
			}
		}
		return true
	})
}

// TestEveryMentionedCommandExists checks the strings of all non-test Go files.
func TestEveryMentionedCommandExists(t *testing.T) {
	found := 0
	check := func(at, text string) {
		whole, begun := findCommands(text)
		found += len(whole) + len(begun)
		for _, line := range whole {
			if err := checkCommandLine(line); err != nil {
				t.Errorf("%s: invalid command `%s`: %v", at, line, err)
			}
		}
		for _, begin := range begun {
			if err := checkPrefix(begin); err != nil {
				t.Errorf("%s: %q: %v", at, begin, err)
			}
		}
	}
	for _, dir := range []string{"brokerd", "cmd", "fsm", "internal", "quorum"} {
		err := filepath.WalkDir(filepath.Join("../../..", dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() && entry.Name() == "testdata" {
				return fs.SkipDir
			}
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				literals(t, path, func(at token.Position, text string) { check(at.String(), text) })
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found < 100 {
		t.Errorf("found %d commands, want at least 100", found)
	}
}

// TestEveryDocumentedCommandParses checks the documents that operators copy commands from.
func TestEveryDocumentedCommandParses(t *testing.T) {
	for doc, commandsMin := range map[string]int{
		"README.md": 8, "docs/operate/operations.md": 10, "docs/operate/recovery.md": 10, "docs/operate/security.md": 10,
		"docs/operate/upgrade.md": 4, "docs/operate/monitoring.md": 2,
		"docs/use/getting-started.md": 10, "docs/use/install.md": 5,
		"docs/operate/troubleshooting.md": 10,
	} {
		data, err := os.ReadFile(filepath.Join("../../..", doc))
		if err != nil {
			t.Fatal(err)
		}
		code, found := false, 0
		for i, line := range strings.Split(string(data), "\n") {
			if strings.HasPrefix(line, "```") {
				code = !code
				continue
			}
			whole, _ := findCommands(line)
			if command, ok := strings.CutPrefix(strings.TrimPrefix(line, "bin/"), "skiff "); code && ok {
				whole = append(whole, "skiff "+command)
			}
			for _, command := range whole {
				found++
				if err := checkCommandLine(command); err != nil {
					t.Errorf("%s:%d: invalid command `%s`: %v", doc, i+1, command, err)
				}
			}
		}
		if found < commandsMin {
			t.Errorf("%s: only %d commands were found", doc, found)
		}
	}
}

// TestEveryExampleParses reads the examples of the help texts.
func TestEveryExampleParses(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, line := range strings.Split(cmd.Example, "\n") {
			for stage := range strings.SplitSeq(line, " | ") {
				if strings.TrimSpace(stage) == "" || stage != line && !strings.Contains(stage, "skiff ") {
					continue // an empty line, or another program in a pipeline
				}
				if err := checkCommandLine(stage); err != nil {
					t.Errorf("%s: invalid example %q: %v", cmd.CommandPath(), line, err)
				}
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(Command())
}

// sharedTree is for lookups only, because parsing stores the values of flags in the tree.
var sharedTree = sync.OnceValue(Command)
