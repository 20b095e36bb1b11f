package harness

import (
	"slices"
	"testing"
)

func TestBlocksKeepTheirPlaceInTheDocument(t *testing.T) {
	got := ParseBlocks("f", "## A\n### B\n```sh on c1\n# a comment\n\ntrue\n```\n## C\n  ```\n  indented\n  ```\n")
	want := []Block{
		{File: "f", Line: 4, Chapter: "A", Section: "B", Language: "sh", Tag: "on c1", Text: "# a comment\n\ntrue\n"},
		{File: "f", Line: 10, Chapter: "C", Section: "C", Text: "indented\n"},
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %#v", got)
	}
	if lines := got[0].Lines(); len(lines) != 2 || lines[1].String() != "f:6: true" {
		t.Errorf("got the lines %q", lines)
	}
}

func TestShellStopsAtTheFirstFailure(t *testing.T) {
	s := NewShell(t, t.TempDir())
	s.Export("CODE=3")
	s.Define("tool.sh", `echo "$1"; return $CODE`)
	out, code, err := s.Run(t.Context(), "skiff version >/dev/null\ntool.sh first | cat\necho second")
	if out != "first\n" || code != 3 || err == nil {
		t.Errorf("output %q, exit code %d, error %v", out, code, err)
	}
}
