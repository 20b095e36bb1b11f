package operations

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/test/harness"
)

// pageFiles hold the commands that TestOperationsPage runs.
var pageFiles = []string{
	guides + "operations.md", guides + "troubleshooting.md", guides + "upgrade.md", guides + "recovery.md",
}

const (
	guides = "../../../docs/operate/"
	// restoreChapter is the part of recovery.md that TestRunbook in test/e2e/restore runs.
	restoreChapter = "Restore a snapshot"
	// manifestsChapter is the part of kubernetes.md that needs no Kubernetes, so TestOperationsPage runs it too.
	manifestsChapter = "Your own manifests"
)

var (
	exampleAddress = regexp.MustCompile(`(\w+)\.example:909\d`)
	exampleData    = regexp.MustCompile(`/var/lib/skiff/(quorum|broker)`)
	expectedExit   = regexp.MustCompile(`# exit code (\d+)`)
)

// pageCommand is one line of a code block.
type pageCommand struct {
	harness.Block
	ran atomic.Bool
}

// page lists the commands of a document.
type page []*pageCommand

// newPage takes every line of every code block as a command, except in blocks marked "text", which show output.
func newPage(blocks []harness.Block) (p page) {
	for _, b := range blocks {
		if b.Language != "text" && b.Chapter != restoreChapter {
			for _, line := range b.Lines() {
				p = append(p, &pageCommand{Block: line})
			}
		}
	}
	return p
}

// missed returns the commands that have not run, outside the given sections.
func (p page) missed(except ...string) []string {
	var list []string
	for _, c := range p {
		if !c.ran.Load() && !slices.Contains(except, c.Section) {
			list = append(list, c.String())
		}
	}
	return list
}

func TestPageReportsACommandThatDidNotRun(t *testing.T) {
	p := newPage(harness.ParseBlocks("f",
		"## A\n```sh\ntrue\necho later\n```\n```text\noutput\n```\n## B\n  ```\n  echo never\n  ```\n"))
	o := &operator{site: newSite(t), page: p}
	o.open("A")
	o.runThrough("true")
	if got, want := p.missed(), []string{"f:4: echo later", "f:11: echo never"}; !slices.Equal(got, want) {
		t.Errorf("missed %q, want %q", got, want)
	}
}

// scenarioRunsMax is how often a command must fail at its first attempt to fail the test.
const scenarioRunsMax = 3

// alwaysRepeated returns the commands of the page that an operator would have to repeat. scenario runs on a new
// cluster, and returns the commands that failed at their first attempt. An election on a busy machine can cause that
// once, so only a command that fails in every run counts. A scenario without such a command runs only once.
func alwaysRepeated(scenario func() page) page {
	always := scenario()
	for runs := 1; runs < scenarioRunsMax && len(always) > 0; runs++ {
		again := scenario()
		always = slices.DeleteFunc(always, func(c *pageCommand) bool { return !slices.Contains(again, c) })
	}
	return always
}

func TestPageReportsACommandThatMustBeRepeated(t *testing.T) {
	t.Parallel()
	p := newPage(harness.ParseBlocks("f", fmt.Sprintf("## A\n```sh\ntrue\n! mkdir %s/once\n! mkdir in-every-run\n```\n",
		t.TempDir())))
	got := alwaysRepeated(func() page {
		o := &operator{site: newSite(t), page: p}
		o.follow("A")
		return o.repeated
	})
	if !slices.Equal(got, p[2:]) {
		t.Errorf("got %d commands, want only the last one", len(got))
	}
}

// operator types the commands of a page into the shells of a site.
type operator struct {
	*site
	page page
	// pending is the rest of the open section.
	pending page
	// machine is where a block runs that names none.
	machine string
	// failures counts the attempts that shell has repeated. repeated holds the commands of the page that had one.
	failures int
	repeated page
}

// open selects a section.
func (o *operator) open(section string) {
	o.t.Helper()
	o.pending = slices.DeleteFunc(slices.Clone(o.page), func(c *pageCommand) bool { return c.Section != section })
	if len(o.pending) == 0 {
		o.t.Fatalf("%s have no commands under %q", pageFiles, section)
	}
}

// follow runs a whole section.
func (o *operator) follow(section string) {
	o.t.Helper()
	o.open(section)
	o.runRest()
}

func (o *operator) runRest() {
	o.t.Helper()
	for len(o.pending) > 0 {
		o.runThrough("")
	}
}

// runThrough continues the open section up to the first command that contains text, and returns that command's output.
func (o *operator) runThrough(text string) string {
	o.t.Helper()
	for len(o.pending) > 0 {
		c := o.pending[0]
		o.pending = o.pending[1:]
		if machine, ok := strings.CutPrefix(c.Tag, "on "); ok {
			o.machine = machine
		}
		start, failures := time.Now(), o.failures
		out := o.run(c.Text)
		if o.failures > failures {
			o.repeated = append(o.repeated, c)
		}
		o.t.Logf("%s (%s)\n%.1500s", c, time.Since(start).Round(time.Millisecond), out)
		c.ran.Store(true)
		if strings.Contains(c.Text, text) {
			return out
		}
	}
	o.t.Fatalf("the section has no further command with %q", text)
	return ""
}

// run runs one line with the site's addresses and directories. It stands in for systemd and sudo.
func (o *operator) run(line string) string {
	o.t.Helper()
	line = exampleAddress.ReplaceAllStringFunc(line, func(a string) string { return o.address(exampleAddress.FindStringSubmatch(a)[1]) })
	line = exampleData.ReplaceAllLiteralString(line, filepath.Join(o.dir, o.machine))
	switch words := strings.Fields(line); words[0] {
	case "export":
		o.sh.Export(words[1])
	case "systemctl":
		if words[1] != "start" {
			o.signal(o.machine, syscall.SIGTERM)
		}
		if words[1] != "stop" {
			o.start(o.machine)
		}
	default:
		return o.shell(strings.TrimPrefix(line, "sudo -u skiff "))
	}
	return ""
}

// shell runs a line until it exits with 0, or with the code that its comment names. It repeats the line as an operator
// would, because an election can fail any command. See alwaysRepeated for commands that fail without one.
func (o *operator) shell(line string) (output string) {
	o.t.Helper()
	want := "0"
	if m := expectedExit.FindStringSubmatch(line); m != nil {
		want = m[1]
	}
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	for {
		out, code, err := o.sh.Run(ctx, line)
		if strconv.Itoa(code) == want {
			return out
		}
		if output == "" {
			o.t.Logf("repeating after exit code %d: %s\n%s", code, line, out)
		}
		o.failures++
		// If a command that must be refused has succeeded, a later refusal would only show that the change was made.
		notRefused := code == exit.CodeOK && want != strconv.Itoa(exit.CodeUnhealthy)
		if code == exit.CodeUsage || notRefused || ctx.Err() != nil {
			o.t.Fatalf("%s: %v, want exit code %s\n%s%s", line, err, want, output, out)
		}
		output = out + "\n"
		select {
		case <-time.After(500 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// expect fails unless the output matches the regular expression.
func (o *operator) expect(output, pattern string) {
	o.t.Helper()
	if !regexp.MustCompile(pattern).MatchString(output) {
		o.t.Fatalf("the output does not match %q:\n%s", pattern, output)
	}
}
