package e2e

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

func TestFailoverOfTheReadmeNeedsOnlySkiff(t *testing.T) {
	c := harness.Start(t, harness.Options{})
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "bin"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(harness.Binary(t), filepath.Join(dir, "bin", "skiff")); err != nil {
		t.Fatal(err)
	}
	shell := harness.NewShell(t, dir)
	shell.Export("SKIFF_DATA=" + c.Dir())
	var outputs []string
	for _, line := range harness.InChapter(t, "../../README.md", "A failover in five lines")[0].Lines() {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		output, code, err := shell.Run(ctx, line.Text)
		cancel()
		if err != nil || code != 0 {
			t.Fatalf("%s: exit code %d, %v\n%s", line, code, err, output)
		}
		outputs = append(outputs, strings.TrimSpace(output))
	}
	if count := outputs[3]; count != "1000" && !strings.HasSuffix(count, "\n1000") { // a warning may precede it
		t.Errorf("the consumer printed %q, want 1000", count)
	}
}
