package command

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
	"testing"

	"github.com/spf13/cobra"
)

// A command that a message or a document names is one that can be typed: these tests read them all and have the real tree of
// commands parse them, with their flags and arguments. Nothing is run.

// placeholder is a word that stands for a value: NAME, KEY=VALUE, HOST:PORT,... or what a program puts there.
var placeholder = regexp.MustCompile(`^[A-Z]+([@=:/,|][A-Z]+)*(,?\.\.\.)?$`)

// typed is a command line in words, with a value for each placeholder that numbers, names and paths accept alike.
func typed(line string) []string {
	line, _, _ = strings.Cut(line, " #")
	line = regexp.MustCompile(`%[a-z]`).ReplaceAllString(line, "X")
	line = regexp.MustCompile(`\$[A-Z]+`).ReplaceAllString(line, "X")
	var words []string
	for _, word := range strings.Fields(line) {
		if strings.ContainsAny(word, "|;&><") && !strings.Contains(word, "://") && !placeholder.MatchString(word) {
			break // the rest is the shell's
		}
		word = strings.Trim(word, `"'`)
		if placeholder.MatchString(word) {
			word = regexp.MustCompile(`[A-Z]+`).ReplaceAllString(strings.TrimRight(word, "."), "1")
		}
		words = append(words, word)
	}
	return words
}

// parses tells why a command line, which begins with skiff, cannot be typed.
func parses(line string) error {
	words := typed(line)[1:]
	cmd, rest, err := Command().Find(words)
	if err != nil {
		return err
	}
	if len(rest) == 0 {
		return nil // the command is named, not typed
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

// spoken finds the commands in a text: in backticks they are whole; elsewhere their first words and flags are judged.
func spoken(text string) (whole, begun []string) {
	quoted := regexp.MustCompile("`(?:bin/)?(skiff [^`]+)`")
	for _, m := range quoted.FindAllStringSubmatch(text, -1) {
		whole = append(whole, m[1])
	}
	rest := quoted.ReplaceAllString(text, "")
	for _, m := range regexp.MustCompile(`\bskiff( [a-z]+)( [a-z]+)?( --[a-z-]+)*`).FindAllStringSubmatch(rest, -1) {
		begun = append(begun, m[0])
	}
	return whole, begun
}

// named tells why the first words of a command name none, or its flags. Another word behind a command that has none below it is
// other text.
func named(begin string) error {
	begin, flags, _ := strings.Cut(begin, " --")
	cmd, rest, err := Command().Find(strings.Fields(begin)[1:])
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

// constant is the text of an expression, with X for what is not known before it runs.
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

// literals gives the texts in a Go file, concatenations as one.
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

// TestEveryCommandThatIsSaidExists reads the texts of the whole product.
func TestEveryCommandThatIsSaidExists(t *testing.T) {
	found := 0
	judge := func(at, text string) {
		whole, begun := spoken(text)
		found += len(whole) + len(begun)
		for _, line := range whole {
			if err := parses(line); err != nil {
				t.Errorf("%s: `%s` cannot be typed: %v", at, line, err)
			}
		}
		for _, begin := range begun {
			if err := named(begin); err != nil {
				t.Errorf("%s: %q: %v", at, begin, err)
			}
		}
	}
	for _, dir := range []string{"brokerd", "cmd", "fsm", "quorum"} {
		err := filepath.WalkDir(filepath.Join("../../..", dir), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() && entry.Name() == "testdata" {
				return fs.SkipDir
			}
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				literals(t, path, func(at token.Position, text string) { judge(at.String(), text) })
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	if found < 100 {
		t.Errorf("only %d commands were found; there were more", found)
	}
}

// TestEveryDocumentedCommandParses reads what operators copy: the README and the page for the worst day.
func TestEveryDocumentedCommandParses(t *testing.T) {
	for _, doc := range []string{"README.md", "docs/restore.md", "docs/operations.md"} {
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
			whole, _ := spoken(line)
			if command, ok := strings.CutPrefix(strings.TrimPrefix(line, "bin/"), "skiff "); code && ok {
				whole = append(whole, "skiff "+command)
			}
			for _, command := range whole {
				found++
				if err := parses(command); err != nil {
					t.Errorf("%s:%d: `%s` cannot be typed: %v", doc, i+1, command, err)
				}
			}
		}
		if found < 10 {
			t.Errorf("%s: only %d commands were found", doc, found)
		}
	}
}

// TestEveryExampleParses reads the examples of the help texts.
func TestEveryExampleParses(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, line := range strings.Split(cmd.Example, "\n") {
			if strings.TrimSpace(line) == "" {
				continue
			}
			if err := parses(line); err != nil {
				t.Errorf("%s: %q cannot be typed: %v", cmd.CommandPath(), line, err)
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(Command())
}
