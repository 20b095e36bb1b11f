package pagetest

import (
	"os"
	"path/filepath"
	"testing"
)

func TestDriftIsFoundAndRewritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(path, []byte("# Title\n"+marker+"old\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if update(path, marker, "new\n", false) == nil || update(path, marker, "old\n", false) != nil {
		t.Error("only a page that differs must fail, and a check must not change it")
	}
	if err := update(path, marker, "new\n", true); err != nil {
		t.Fatal(err)
	}
	if page, err := os.ReadFile(path); err != nil || string(page) != "# Title\n"+marker+"new\n" {
		t.Errorf("the rewritten page is %q (%v)", page, err)
	}
}

func TestRowsEscapeMarkdown(t *testing.T) {
	if got, want := Row("a|b", "* or `*`"), "|a\\|b|\\* or `*`|\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
