package security

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/creack/pty"

	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/internal/pki"
	"github.com/skiffmq/skiff/test/harness"
)

// script returns a bash script that has the command skiff for the cluster. It runs in a session of its own, so the
// developer's terminal is not its controlling terminal.
func script(t *testing.T, c *harness.Cluster, text string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", `skiff() { "$0" "$@"; }; `+text, harness.Binary(t))
	cmd.Env, cmd.SysProcAttr = append(cmd.Environ(), "SKIFF_DATA="+c.Dir()), &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// expectScript checks the exit code and the output of a script. A word with the prefix "!" must be absent.
func expectScript(t *testing.T, c *harness.Cluster, text string, code int, words ...string) {
	t.Helper()
	cmd := script(t, c, text)
	out, err := cmd.CombinedOutput()
	if t.Logf("%s\n%s", text, out); cmd.ProcessState.ExitCode() != code {
		t.Fatalf("got %v, want exit code %d", err, code)
	}
	for _, word := range words {
		if text, absent := strings.CutPrefix(word, "!"); strings.Contains(string(out), text) == absent {
			t.Errorf("want %q", word)
		}
	}
}

// numbers returns a line for each number from first to before end.
func numbers(first, end int) string {
	var lines strings.Builder
	for n := first; n < end; n++ {
		fmt.Fprintln(&lines, n)
	}
	return lines.String()
}

func TestOneLineUndoesADeletionAndItsConsumerContinues(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 2)
	setPassword(t, c, "alice")
	skiff(t, c, "topic", "create", "orders", "--partitions", "1", "--config", "retention.ms=-1")
	expectOutput(t, c, "acl add --allow-principal User:alice --consumer --topic orders --group billing")
	expectOutput(t, c, "quota set user alice consumer_byte_rate=10000000")
	if _, err := c.SkiffWithInput(numbers(0, 1000), "topic", "produce", "orders"); err != nil {
		t.Fatal(err)
	}
	c.AwaitAgreement(patience)
	consume := []string{
		"topic", "consume", "orders", "--group", "billing", "--bootstrap-server", c.BootstrapServers()[0],
		"--command-config", passwordFile(t, c, "alice", appPassword),
	}
	if got := skiff(t, c, append(consume, "--num", "400")...); got != numbers(0, 400) {
		t.Fatalf("the consumer read:\n%s", got)
	}
	before, moment := skiff(t, c, "export"), c.AwaitAgreement(patience).MetadataOffset

	expectOutput(t, c, "topic delete orders --yes")
	expectOutput(t, c, "acl remove --force --principal User:alice")
	expectOutput(t, c, "quota set user alice consumer_byte_rate=1 producer_byte_rate=1")
	c.AwaitAgreement(patience)
	expectOutput(t, c, "export", "!orders", "producer_byte_rate")

	expectScript(t, c, fmt.Sprintf("skiff export --as-of %d | skiff apply -f - --prune", moment), 0, "orders")
	if after := skiff(t, c, "export"); after != before {
		t.Errorf("after the undo:\n%s\nbefore the mistakes:\n%s", after, before)
	}
	if got := skiff(t, c, consume...); got != numbers(400, 1000) {
		t.Errorf("want the records 400 to 999, but the consumer read:\n%s", got)
	}
	if got := skiff(t, c, "topic", "consume", "orders"); got != numbers(0, 1000) {
		t.Errorf("the topic has:\n%s", got)
	}
}

func TestATeamManagesItsTopicsThroughABroker(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	setPassword(t, c, "alice")
	expectOutput(t, c, "topic create payroll")
	expectOutput(t, c, "quota set user alice producer_byte_rate=10000000")
	expectOutput(t, c,
		"acl add --allow-principal User:alice --operation All --topic team-a. --resource-pattern-type prefixed")
	c.AwaitAgreement(patience)
	alice := " --command-config " + passwordFile(t, c, "alice", appPassword) +
		" --bootstrap-server " + c.BootstrapServers()[0]
	apply := func(topics string) string {
		return "skiff apply -f " + saveLines(t, filepath.Join(t.TempDir(), "team.yaml"), "topics: ["+topics+"]") + alice
	}

	create := apply("{name: team-a.orders, partitions: 2, configs: {segment.ms: 654321}}, {name: team-a.old}")
	expectScript(t, c, create+" --check", 10, "team-a.orders", "!payroll")
	expectScript(t, c, create, 0, "may describe", "!payroll")
	expectScript(t, c, create+" --check", 0)
	expectScript(t, c, "skiff export --kind topics"+alice, 0, "team-a.old", "654321", "!payroll")
	change := apply("{name: team-a.orders, partitions: 3}, {name: team-a.old, state: absent}")
	expectScript(t, c, change, exit.CodeFailed, "--yes")
	expectScript(t, c, change+" --yes", 0)
	expectOutput(t, c, "export --prefix team-a. --kind topics", "partitions: 3", "!654321", "!team-a.old")

	before := skiff(t, c, "export")
	expectScript(t, c, apply("{name: team-b.orders}"), exit.CodeFailed, "AUTHORIZATION_FAILED")
	expectScript(t, c, apply("{name: payroll, state: absent}")+" --yes", exit.CodeFailed, "AUTHORIZATION_FAILED")
	expectScript(t, c, apply("{name: payroll, configs: {retention.ms: 1}}")+" --yes",
		exit.CodeFailed, "AUTHORIZATION_FAILED")
	for _, kind := range []string{"acls", "quotas", "users", "cluster", "brokers", "groups", "topics,acls"} {
		denial := "AUTHORIZATION_FAILED"
		if kind == "quotas" {
			denial = "needs DescribeConfigs"
		}
		expectScript(t, c, "skiff export --kind "+kind+alice, exit.CodeFailed, denial, "![]", "!scope:")
	}
	expectScript(t, c, "skiff export --as-of 0s --kind topics"+alice, exit.CodeUsage, "certificates", "!scope:")
	if after := skiff(t, c, "export"); after != before {
		t.Errorf("refused commands changed the cluster from\n%s\nto\n%s", before, after)
	}

	// A topic that she may describe, but without its configs, must not be exported as if it had none.
	expectOutput(t, c, "acl add --allow-principal User:alice --operation Read --topic payroll")
	c.AwaitAgreement(patience)
	expectScript(t, c, "skiff export --kind topics"+alice, exit.CodeFailed, "payroll", "!scope:")
	expectScript(t, c, "skiff export --kind topics --prefix team-a."+alice, 0, "team-a.orders")
	expectScript(t, c, change+" --check", 0)
}

func TestAnOperatorWhoIsNoSuperUserKeepsItsRightsAndGetsNoMore(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	setPassword(t, c, "ops")
	expectOutput(t, c, "topic create orders --config retention.ms=5000000")
	expectOutput(t, c, "quota set user ops producer_byte_rate=7654321")
	expectOutput(t, c, "acl add --allow-principal User:ops --operation Alter --cluster")
	expectOutput(t, c, "acl add --allow-principal User:CN=ops --operation Alter --cluster")
	c.AwaitAgreement(patience)
	own := c.CA().Write(t.TempDir(), c.CA().Issue(pki.Client("ops")))
	certificate := " --command-config " + saveLines(t, filepath.Join(t.TempDir(), "ops.properties"),
		"security.protocol=SSL", "tls.cert.file="+own.Cert, "tls.key.file="+own.Key, "tls.ca.file="+own.CA)
	atQuorum := certificate + " --controllers " + c.Controllers()[0]

	// The metadata that this operator may read has no users and no quotas.
	expectScript(t, c, "skiff export --kind users"+atQuorum, 0, "name: ops")
	expectScript(t, c, "skiff export"+atQuorum, exit.CodeFailed, "needs DescribeConfigs", "!scope:")
	expectScript(t, c, "skiff export --as-of 0s"+atQuorum, exit.CodeFailed, "super user", "!scope:")

	password := " --command-config " + passwordFile(t, c, "ops", appPassword)
	for login, principal := range map[string]string{
		atQuorum: "User:CN=ops", certificate + " --bootstrap-server " + c.TLSServers()[0]: "User:CN=ops",
		password + " --bootstrap-server " + c.BootstrapServers()[0]: "User:ops",
	} {
		without := "skiff export --kind acls | grep -v " + principal + " | skiff apply -f - --prune --yes"
		expectScript(t, c, without+login, exit.CodeUsage, "would take your own access")
	}

	// Alter on the cluster allows an undelete, but not one that changes configs.
	moment := fmt.Sprint(c.AwaitAgreement(patience).MetadataOffset)
	undo := saveLines(t, filepath.Join(t.TempDir(), "undo.yaml"),
		skiff(t, c, "export", "--kind", "topics", "--as-of", moment))
	expectOutput(t, c, "topic alter orders --config retention.ms=4000000")
	expectOutput(t, c, "topic delete orders --yes")
	expectScript(t, c, "skiff apply -f "+undo+atQuorum, exit.CodeFailed, "AlterConfigs", "nothing was changed")

	expectOutput(t, c, "acl add --allow-principal User:CN=ops --operation DescribeConfigs --cluster")
	expectOutput(t, c, "acl add --allow-principal User:CN=ops --operation AlterConfigs --topic orders")
	c.AwaitAgreement(patience)
	expectScript(t, c, "skiff apply -f "+undo+atQuorum, 0, "undelete")
	expectScript(t, c, "skiff export"+atQuorum, 0, "7654321", "5000000")
}

// answer runs a script on a terminal, types a line at its question, and returns the exit code.
func answer(t *testing.T, cmd *exec.Cmd, line string) int {
	t.Helper()
	terminal, err := pty.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	defer terminal.Close()
	screen, shown := bufio.NewReader(terminal), ""
	for !strings.HasSuffix(shown, "[y/N]") {
		more, err := screen.ReadString(']')
		if shown += more; err != nil {
			t.Fatalf("there was no question: %v\n%s", err, shown)
		}
	}
	fmt.Fprintln(terminal, line)
	rest, _ := io.ReadAll(screen) // Linux ends a terminal with an error
	t.Logf("%s%s%v", shown, rest, cmd.Wait())
	return cmd.ProcessState.ExitCode()
}

func TestUpAppliesAFileAndARiskyPlanAsksOnTheTerminal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	saveLines(t, filepath.Join(dir, "password"), appPassword)
	file := saveLines(t, filepath.Join(dir, "cluster.yaml"),
		"topics: [{name: orders, partitions: 2}]",
		"users: [{name: alice, password_file: password}]",
		`acls: [{principal: "User:alice", topic: orders, allow: [write]}]`)
	c := harness.Start(t, harness.Options{Secure: true, Controllers: 1, Brokers: 1, Flags: []string{"--apply", file}})
	expectScript(t, c, "skiff apply --check -f "+file, 0)
	expectScript(t, c, "echo hello | skiff topic produce orders --bootstrap-server "+c.BootstrapServers()[0]+
		" --command-config "+passwordFile(t, c, "alice", appPassword), 0)
	before := skiff(t, c, "export")
	c.Stop()
	c.Start() // with the same file

	const risky = "echo 'topics: [{name: fresh}, {name: orders, state: absent}]' | skiff apply -f -"
	expectScript(t, c, risky, exit.CodeFailed, "--yes")
	expectScript(t, c, "echo y | skiff apply -f <(echo 'topics: [{name: orders, state: absent}]')",
		exit.CodeFailed, "--yes")
	for _, line := range []string{"", "n"} {
		if code := answer(t, script(t, c, risky), line); code == 0 {
			t.Errorf("the answer %q gave exit code 0", line)
		}
	}
	if after := skiff(t, c, "export"); after != before {
		t.Fatalf("the cluster changed without a confirmation, from\n%s\nto\n%s", before, after)
	}
	if code := answer(t, script(t, c, risky), "y"); code != 0 {
		t.Errorf("exit code %d after a confirmation", code)
	}
	expectOutput(t, c, "topic list", "fresh", "!orders")
}
