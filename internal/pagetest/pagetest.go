// Package pagetest keeps the generated pages of docs/reference equal to the code. Only tests import it.
//
// A page has an introduction that is written by hand, a marker line, and then the generated text.
package pagetest

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	_ "github.com/cockroachdb/datadriven" // declares -rewrite, which can be declared only once in a test binary
)

const marker = "<!-- `make generate` writes the rest of this page from the code. -->\n"

// Check fails the test if the page at path does not end with the generated text. With -rewrite it updates the page.
func Check(t *testing.T, path, generated string) {
	t.Helper()
	if err := update(path, marker, generated, rewriting()); err != nil {
		t.Error(err)
	}
}

// CheckFile is like Check for a file that is generated as a whole.
func CheckFile(t *testing.T, path, generated string) {
	t.Helper()
	if err := update(path, "", generated, rewriting()); err != nil {
		t.Error(err)
	}
}

func rewriting() bool { return flag.Lookup("rewrite").Value.String() == "true" }

func update(path, marker, generated string, rewrite bool) error {
	page, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	introduction, old, found := strings.Cut(string(page), marker)
	switch {
	case !found:
		return fmt.Errorf("%s lacks the line %q", path, marker)
	case old == generated:
		return nil
	case rewrite:
		return os.WriteFile(path, []byte(introduction+marker+generated), 0o644)
	}
	return fmt.Errorf("%s differs from the code; run `make generate`, or this test with -rewrite, and read the diff", path)
}

var escaper = strings.NewReplacer("<", "&lt;", "*", `\*`, "__", `\_\_`, "$", `\$`)

// Text returns plain text as Markdown. Parts in backticks stay as they are.
func Text(plain string) string {
	parts := strings.Split(plain, "`")
	for i := 0; i < len(parts); i += 2 {
		parts[i] = escaper.Replace(parts[i])
	}
	return strings.Join(parts, "`")
}

// Code returns a name or a value in backticks, or "" if it is empty.
func Code(value string) string {
	if value == "" {
		return ""
	}
	return "`" + value + "`"
}

// Header returns the first lines of a table, after an empty line.
func Header(titles ...string) string {
	return "\n" + Row(titles...) + strings.Repeat("|---", len(titles)) + "|\n"
}

// Row returns a line of a table. The cells are plain text. They get no padding, because `wc -w` would count each
// bar as a word.
func Row(cells ...string) string {
	row := "|"
	for _, cell := range cells {
		row += strings.ReplaceAll(Text(cell), "|", `\|`) + "|"
	}
	return row + "\n"
}
