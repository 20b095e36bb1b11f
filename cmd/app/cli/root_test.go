package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/cli/tooltest"
	"github.com/skiffmq/skiff/internal/exit"
)

func TestMain(m *testing.M) {
	if err := tooltest.Isolate(); err != nil {
		panic(err)
	}
	// The first use of signals starts a goroutine of the runtime.
	// If a command did that in a bubble, the process would crash.
	_, _, stop := session.UntilSignal(context.Background())
	stop()
	m.Run()
}

// skiff runs the tool and returns its exit code and what it wrote.
func skiff(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	code = Main(args, &out, &errs)
	expectNarrow(t, "skiff", args, out.String())
	return code, out.String(), errs.String()
}

func TestUsageErrorsExitWithTwoAndSayWhereHelpIs(t *testing.T) {
	t.Setenv("SKIFF_DATA", t.TempDir())
	for _, args := range [][]string{
		{"nonsense"}, {"topic", "nonsense"}, {"topic", "create"},
		{"version", "--nonsense"}, {"broker", "describe"}, {"broker", "describe", "1", "2"},
		{"node", "kill"}, {"up", "extra"}, {"version", "-o", "xml"},
		{"quorum", "init", "--voters", "a:1"}, {"quorum", "status"},
		{"topic", "list", "--timeout", "soon"}, {"topic", "list", "--timeout", "-5s"},
		{"topic", "list", "--timeout", "99999h"},
		{"topic", "describe", ""}, {"topic", "create", "x", ""}, {"node", "kill", ""}, {"up", "--brokers", "-1"},
		{"up", "--port", "-1"}, {"up", "--data", ""}, {"up", "--wait", "0s"}, {"snapshot", "verify", ""},
		{"broker", "describe", "one", "--controllers", "127.0.0.1:1"},
		{"config", "check", "quorumd", "--set", "x"},
		{"quorumd", "--config", "none.properties"}, {"brokerd"}, {"up", "--controllers", "0"},
		{"topic", "create", "x", "--config", "novalue"},
		{"log", "dump", "nowhere"}, {"log", "dump", t.TempDir(), "-o", "yaml"},
	} {
		code, stdout, stderr := skiff(t, args...)
		if code != exit.CodeUsage {
			t.Errorf("%q: exit %d, want 2: %s", args, code, stderr)
		}
		lines := strings.Split(strings.TrimSuffix(stderr, "\n"), "\n")
		if stdout != "" || len(lines) != 2 || !strings.HasPrefix(lines[0], "skiff: ") ||
			!strings.HasPrefix(lines[1], "fix: ") {
			t.Errorf("%q: want one line of cause and one of fix, got stdout %q, stderr %q", args, stdout, stderr)
		}
	}
}

// An empty value usually comes from an unset shell variable, and must not be treated as an omitted flag.
func TestNoFlagTakesAnEmptyValue(t *testing.T) {
	t.Setenv("SKIFF_DATA", t.TempDir())
	tried := 0
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
		if cmd.HasSubCommands() {
			return
		}
		path := strings.Fields(cmd.CommandPath())[1:]
		try := func(f *pflag.Flag) {
			if f.Value.Type() != "string" && f.Value.Type() != "stringSlice" && f.Value.Type() != "stringArray" ||
				f.Name == "admin" {
				return // not a string flag, or --admin, where empty disables the server
			}
			tried++
			code, _, stderr := skiff(t, append(path, "--"+f.Name, "")...)
			if code != exit.CodeUsage || !strings.Contains(stderr, "--"+f.Name+` "": it is empty`) {
				t.Errorf("%s --%s '': exit %d: %s", cmd.CommandPath(), f.Name, code, stderr)
			}
		}
		cmd.LocalFlags().VisitAll(try)
		cmd.InheritedFlags().VisitAll(try)
	}
	walk(Command())
	if tried < 200 {
		t.Errorf("only %d flags were tried", tried)
	}
	if code, _, stderr := skiff(t, "topic", "list", "--controllers", "a:1,,b:1"); code != exit.CodeUsage ||
		!strings.Contains(stderr, "it is empty") {
		t.Errorf("an empty item: exit %d: %s", code, stderr)
	}
}

// Flag errors describe the expected value, and do not mention Go functions.
func TestFlagErrorsAreForPeople(t *testing.T) {
	for words, args := range map[string][]string{
		`--partitions "99999999999": the number is out of range`:   {"topic", "create", "x", "--partitions", "99999999999"},
		`--exclude-broker "one": want a number`:                    {"reassign", "plan", "--exclude-broker", "one"},
		`--dry-run "perhaps": want true or false`:                  {"elect", "--dry-run=perhaps"},
		`--max-lifetime "long": want a duration such as`:           {"token", "create", "--max-lifetime", "long"},
		"--partitions 10001: one request can create at most 10000": {"topic", "create", "x", "--partitions", "10001"},
		"invalid --cluster-id": {
			"quorum", "init", "--voters", "101@127.0.0.1:1", "--cluster-id", "test-cluster",
		},
		`"reed" is not a valid ACL operation`: {
			"acl", "create", "--topic", "x", "--allow-principal", "User:a", "--operation", "reed",
		},
		"--to-offset -1: the offset must not be negative": {"group", "reset", "readers", "--to-offset=-1"},
		"want one reset target, got 2":                    {"group", "reset", "readers", "--to-earliest", "--to-latest"},
	} {
		code, _, stderr := skiff(t, args...)
		if code != exit.CodeUsage || !strings.Contains(stderr, words) || strings.Contains(stderr, "strconv") {
			t.Errorf("%q: exit %d: %s", args, code, stderr)
		}
	}
}

// An unknown command or flag gets a suggestion.
func TestTyposGetSuggestions(t *testing.T) {
	for want, args := range map[string][]string{
		"did you mean skiff topic?":          {"topics"},
		"did you mean skiff topic describe?": {"topic", "descrbe", "x"},
		"did you mean --partitions?":         {"topic", "create", "x", "--partition", "3"},
		"did you mean --node-id?":            {"brokerd", "--nodeid", "3"},
	} {
		if code, _, stderr := skiff(t, args...); code != exit.CodeUsage || !strings.Contains(stderr, want) {
			t.Errorf("%q: exit %d, want %q: %s", args, code, want, stderr)
		}
	}
}

// SKIFF_CONTROLLERS is used unless a flag specifies the cluster.
func TestControllersComeFromTheEnvironment(t *testing.T) {
	t.Setenv("SKIFF_CONTROLLERS", "127.0.0.1:1, 127.0.0.1:2")
	code, _, stderr := skiff(t, "topic", "list", "--timeout", "100ms")
	if code != exit.CodeFailed ||
		!strings.Contains(stderr, "127.0.0.1:1: connection refused; 127.0.0.1:2: connection refused") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	_, _, stderr = skiff(t, "topic", "list", "--data", t.TempDir())
	if !strings.Contains(stderr, "there is no cluster in") {
		t.Errorf("--data did not override the environment: %s", stderr)
	}
}

func TestHelpIsNoError(t *testing.T) {
	for _, args := range [][]string{{}, {"--help"}, {"topic"}, {"quorum", "--help"}} {
		code, stdout, stderr := skiff(t, args...)
		if code != exit.CodeOK || !strings.Contains(stdout, "Usage:") || stderr != "" {
			t.Errorf("%q: exit %d, stdout %q, stderr %q", args, code, stdout, stderr)
		}
	}
}

// Every command has a short description and validates its arguments.
func TestEveryCommandIsDescribed(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Short == "" {
			t.Errorf("%s has no description", cmd.CommandPath())
		}
		if cmd.Args == nil {
			t.Errorf("%s takes any arguments", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(Command())
}

func TestVersionInEveryFormat(t *testing.T) {
	for format, want := range map[string]string{"table": "version   ", "json": `"version": "`, "yaml": "version: "} {
		code, stdout, _ := skiff(t, "version", "-o", format)
		if code != exit.CodeOK || !strings.HasPrefix(strings.TrimLeft(stdout, "{\n "), want) {
			t.Errorf("%s: %d %q", format, code, stdout)
		}
	}
}

func TestConfigPrintShowsSources(t *testing.T) {
	file := filepath.Join(t.TempDir(), "server.properties")
	if err := os.WriteFile(file, []byte("node.id=1\nnum.io.threads=8\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("KAFKA_BROKER_RACK", "r1")
	code, stdout, stderr := skiff(t, "config", "print", "brokerd", "--config", file, "--data-dir", "/d", "-o", "json")
	if code != exit.CodeOK || !strings.Contains(stderr, "num.io.threads") {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	var values []struct{ Key, Value, Source string }
	if err := json.Unmarshal([]byte(stdout), &values); err != nil {
		t.Fatal(err)
	}
	want := map[string][2]string{
		"node.id": {"1", file + ":1"}, "broker.rack": {"r1", "env KAFKA_BROKER_RACK"},
		"log.dirs": {"/d", "flag --data-dir"}, "num.partitions": {"1", "default"},
	}
	for _, v := range values {
		if w, ok := want[v.Key]; ok && (v.Value != w[0] || v.Source != w[1]) {
			t.Errorf("%s = %q (%s), want %q", v.Key, v.Value, v.Source, w)
		}
	}
	if code, stdout, _ = skiff(t, "config", "check", "brokerd", "--config", file, "--data-dir",
		"/d", "--controllers", "127.0.0.1:1"); code != exit.CodeOK || stdout != "ok\n" {
		t.Errorf("check: %d %q", code, stdout)
	}
}

func TestUnreachableClusterFailsWithOne(t *testing.T) {
	for _, args := range [][]string{
		{"quorum", "status", "--controllers", "127.0.0.1:1", "--timeout", "2s"},
		{"broker", "list", "--controllers", "127.0.0.1:1", "--timeout", "1s"},
		{"topic", "list", "--bootstrap-server", "127.0.0.1:1", "--timeout", "1s"},
		{"quorum", "transfer", "--controllers", "127.0.0.1:1", "--timeout", "1s"},
	} {
		code, _, stderr := skiff(t, args...)
		if code != exit.CodeFailed || !strings.Contains(stderr, "127.0.0.1:1") || strings.Count(stderr, "\n") != 2 {
			t.Errorf("%q: exit %d: %q", args, code, stderr)
		}
	}
}

// Invalid moments are usage errors. In particular, an empty --as-of does not mean "now".
func TestInvalidMomentIsAUsageError(t *testing.T) {
	for _, args := range [][]string{
		{"topic", "list", "--as-of", ""}, {"topic", "describe", "x", "--as-of", "soon"},
		{"broker", "list", "--as-of", "-1"}, {"explain", "x", "--as-of", ""},
		{"history", "--since", ""}, {"history", "--until", "-5m"},
		{"history", "--since", "9", "--until", "8"}, {"history", "--since", "1h", "--until", "2h"},
		{"history", "x/y"}, {"history", ""}, {"history", "broker", "one"},
	} {
		code, stdout, stderr := skiff(t, append(args, "--controllers", "127.0.0.1:1")...)
		if code != exit.CodeUsage || stdout != "" || !strings.Contains(stderr, "\nfix: ") {
			t.Errorf("%q: exit %d, stdout %q, stderr %q", args, code, stdout, stderr)
		}
	}
}
