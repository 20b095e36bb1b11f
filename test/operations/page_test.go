package operations

import (
	"context"
	"fmt"
	"os"
	"os/exec"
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
var pageFiles = []string{"../../docs/operate/operations.md", "../../docs/operate/upgrade.md", "../../docs/operate/recovery.md"}

// restoreHeading starts the part of recovery.md that TestRunbook in test/restore runs.
const restoreHeading = "\n## Restore a snapshot\n"

var (
	exampleAddress = regexp.MustCompile(`(\w+)\.example:909\d`)
	exampleData    = regexp.MustCompile(`/var/lib/skiff/(quorum|broker)`)
	expectedExit   = regexp.MustCompile(`# exit code (\d+)`)
)

// pageCommand is one line of a code block.
type pageCommand struct {
	section, text string
	// machine is set by a block that starts with "sh on MACHINE".
	machine string
	line    int
	ran     atomic.Bool
}

// page lists the commands of a document.
type page []*pageCommand

// parsePage takes every line of every code block as a command, except in blocks marked "text", which show output.
func parsePage(document string) page {
	var p page
	section, kind, open := "", "", false
	for i, line := range strings.Split(document, "\n") {
		switch line = strings.TrimSpace(line); {
		case strings.HasPrefix(line, "```"):
			kind, open = line[3:], !open
		case !open && strings.HasPrefix(line, "#"):
			section = strings.TrimLeft(line, "# ")
		case open && kind != "text" && line != "":
			_, machine, _ := strings.Cut(kind, " on ")
			p = append(p, &pageCommand{section: section, text: line, machine: machine, line: i + 1})
		}
	}
	return p
}

// missed returns the commands that have not run, outside the given sections.
func (p page) missed(except ...string) []string {
	var list []string
	for _, c := range p {
		if !c.ran.Load() && !slices.Contains(except, c.section) {
			list = append(list, fmt.Sprintf("%d: %s", c.line, c.text))
		}
	}
	return list
}

func TestPageReportsACommandThatDidNotRun(t *testing.T) {
	p := parsePage("## A\n```sh\ntrue\necho later\n```\n```text\noutput\n```\n## B\n  ```\n  echo never\n  ```\n")
	o := &operator{site: newSite(t), page: p}
	o.open("A")
	o.runThrough("true")
	if got, want := p.missed(), []string{"4: echo later", "11: echo never"}; !slices.Equal(got, want) {
		t.Errorf("missed %q, want %q", got, want)
	}
}

// scenarioRunsMax is how often a command must fail at its first attempt to fail the test.
const scenarioRunsMax = 3

// alwaysRepeated returns the commands of the page that an operator would have to repeat. scenario runs on a new cluster,
// and returns the commands that failed at their first attempt. An election on a busy machine can cause that once, so
// only a command that fails in every run counts. A scenario without such a command runs only once.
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
	p := parsePage(fmt.Sprintf("## A\n```sh\ntrue\n! mkdir %s/once\n! mkdir in-every-run\n```\n", t.TempDir()))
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
	env     []string
	// failures counts the attempts that shell has repeated. repeated holds the commands of the page that had one.
	failures int
	repeated page
}

// open selects a section.
func (o *operator) open(section string) {
	o.t.Helper()
	o.pending = slices.DeleteFunc(slices.Clone(o.page), func(c *pageCommand) bool { return c.section != section })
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
		if c.machine != "" {
			o.machine = c.machine
		}
		start, failures := time.Now(), o.failures
		out := o.run(c.text)
		if o.failures > failures {
			o.repeated = append(o.repeated, c)
		}
		o.t.Logf("line %d, %s: %s\n%.1500s", c.line, time.Since(start).Round(time.Millisecond), c.text, out)
		c.ran.Store(true)
		if strings.Contains(c.text, text) {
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
		o.env = append(o.env, words[1])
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
	programs := fmt.Sprintf("skiff() { %q \"$@\"; }\nkafka-metadata-quorum.sh() { java -XX:TieredStopAtLevel=1 -cp %q org.apache.kafka.tools.MetadataQuorumCommand \"$@\"; }\n",
		harness.Binary(o.t), filepath.Join(*kafkaTools, "*"))
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	for {
		cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", programs+line)
		cmd.Dir, cmd.Env, cmd.WaitDelay = o.dir, append(os.Environ(), o.env...), 5*time.Second
		out, err := cmd.CombinedOutput()
		code := cmd.ProcessState.ExitCode()
		if strconv.Itoa(code) == want {
			return string(out)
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
		output = string(out) + "\n"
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
