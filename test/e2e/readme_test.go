package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/freeport"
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
	if rows := regexp.MustCompile(`(?m)^(orders)?[ -]*[0-5] `).FindAllString(outputs[1], -1); len(rows) != 6 {
		t.Errorf("want records in all 6 partitions, so that the killed broker leads some:\n%s", outputs[1])
	}
	if count := outputs[3]; count != "1000" && !strings.HasSuffix(count, "\n1000") { // a warning may precede it
		t.Errorf("the consumer printed %q, want 1000", count)
	}
}

// The lines run as written, except for the ports. The test starts the background jobs itself, so that they end with it.
func TestReadmeFormsAQuorumAndRestoresIt(t *testing.T) {
	harness.SkipIfShort(t)
	page := harness.InChapter(t, "../../README.md", "A quorum, a broker and a backup by hand")[0]
	free := map[string]string{}
	page.Text = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(strings.ReplaceAll(page.Text,
		"\\\n", ""), func(written string) string {
		if free[written] == "" {
			var err error
			if free[written], err = freeport.Address(); err != nil {
				t.Fatal(err)
			}
		}
		return free[written]
	})
	dir, env := harness.NewDir(t), os.Environ()
	shell := harness.NewShell(t, dir)
	run := func(script string) string {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		output, _, err := shell.Run(ctx, script)
		if t.Logf("%s\n%s", script, output); err != nil {
			t.Fatal(err)
		}
		return output
	}
	for _, line := range page.Lines() {
		if variable, ok := strings.CutPrefix(line.Text, "export "); ok {
			env = append(env, variable)
			shell.Export(variable)
		} else if job, ok := strings.CutSuffix(line.Text, "&"); ok {
			cmd := exec.Command("bash", "-c", `exec "$0" `+job, harness.Binary(t)) // the daemons are also commands of skiff
			cmd.Dir, cmd.Env = dir, env
			harness.StartProcess(t, cmd, "")
		} else {
			run(line.Text)
		}
	}
	for script, want := range map[string]string{
		"echo hello | skiff topic produce orders; skiff topic consume orders": "hello",
		"skiff snapshot save r.snapshot --controllers " +
			free["127.0.0.1:7201"] + "; skiff snapshot top r.snapshot": "orders",
		"skiff quorumd --help": "quorumd --node-id 101",
		"skiff brokerd --help": "brokerd --node-id 1",
	} {
		if !strings.Contains(run(script), want) {
			t.Errorf("%s does not print %q", script, want)
		}
	}
}
