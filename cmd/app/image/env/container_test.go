package env

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/skiffmq/skiff/brokerd/sasl"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/internal/pki"
)

// TestContainer runs testdata/container*.txt. An input line is a variable, or "PATH: CONTENT" for a file in the
// container. In a variable, $NL is a line break.
func TestContainer(t *testing.T) {
	t.Parallel()
	for _, script := range []string{"container", "container_variables", "container_security", "container_files"} {
		t.Run(script, func(t *testing.T) { datadriven.RunTest(t, "testdata/"+script+".txt", loadContainerScript) })
	}
}

func loadContainerScript(t *testing.T, d *datadriven.TestData) string {
	root := t.TempDir()
	var environ []string
	for line := range strings.Lines("/proc/self/mounts: overlay /\n/proc/self/mounts: volume /var/lib/skiff\n" +
		d.Input + "\n") {
		line = strings.ReplaceAll(line, "$ROOT", root)
		if path, content, isFile := strings.Cut(line, ": "); isFile {
			appendToFile(t, filepath.Join(root, path), content)
		} else {
			environ = append(environ, strings.ReplaceAll(strings.TrimSuffix(line, "\n"), "$NL", "\n"))
		}
	}
	var out strings.Builder
	c, err := Load(root, environ)
	if err != nil {
		fmt.Fprintf(&out, "exit %d\n", config.Report(&out, "skiff", err))
		return strings.ReplaceAll(out.String(), root, "")
	}
	fmt.Fprintf(&out, "voters %v, cluster id %q\n", c.Voters, c.ClusterID)
	for _, node := range c.Nodes() {
		role := config.RoleBroker
		if c.Quorum != nil && node.Values == c.Quorum.Values {
			role = config.RoleQuorum
		}
		// Print what the child process reads from its environment.
		child, err := config.Load(role, config.Input{Env: node.Values.Environ()})
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range child.All() {
			if d.HasArg(v.Key.Name) {
				fmt.Fprintf(&out, "%s %s=%s\n", role, v.Key.Name, v.Text)
			}
		}
		if role == config.RoleBroker {
			printLogins(t, &out, config.Input{Env: node.Values.Environ()})
		}
	}
	for _, script := range c.InitScripts {
		fmt.Fprintf(&out, "run %s\n", script)
	}
	for _, user := range c.Users {
		fmt.Fprintf(&out, "create %s with %s\n", user.ScramID, string(user.Password))
	}
	return strings.ReplaceAll(out.String()+strings.Join(c.Warnings, "\n"), root, "")
}

// printLogins prints the mechanisms and the users of each SASL listener.
func printLogins(t *testing.T, out io.Writer, in config.Input) {
	t.Helper()
	b, err := config.LoadBroker(in)
	if err != nil {
		t.Fatal(err)
	}
	text := map[string]string{}
	for _, v := range b.Values.All() {
		text[config.FoldKey(v.Key.Name)] = v.Text
	}
	for i, l := range b.Listeners {
		if s := b.Security[i].SASL; s != nil {
			fmt.Fprintf(out, "listener %s %v", l.Name, s.Mechanisms)
			for _, name := range slices.Sorted(maps.Keys(s.Passwords)) {
				fmt.Fprintf(out, " %s:%s", name, string(s.Passwords[name]))
			}
			key := config.ScopedKey(l.Name+"."+text["sasl.mechanism.inter.broker.protocol"], config.JAASKey)
			if jaas, _ := sasl.ParseJAAS(text[config.FoldKey(key)]); l.Name == b.InterBroker {
				fmt.Fprintf(out, ", brokers log in as %s:%s", jaas.Options["username"], jaas.Options["password"])
			}
			fmt.Fprintln(out)
		}
	}
}

func TestHealthCheckUsesTheVariablesOfTheRunningContainer(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	appendToFile(t, filepath.Join(root, "proc/self/mounts"), "overlay /\n")
	expect := func(want int32) {
		t.Helper()
		if c, err := LoadRunning(root, []string{"KAFKA_NODE_ID=7"}); err != nil || c.Broker.NodeID != want {
			t.Fatalf("got %+v, %v; want node %d", c, err, want)
		}
	}
	start := func(pid, command, itsRoot string) {
		appendToFile(t, filepath.Join(root, "proc", pid, "cmdline"), command)
		appendToFile(t, filepath.Join(root, "proc", pid, "environ"), "A=b\x00KAFKA_NODE_ID="+pid+"\x00")
		if err := os.Symlink(itsRoot, filepath.Join(root, "proc", pid, "root")); err != nil {
			t.Fatal(err)
		}
	}
	start("2", "skiff\x00container\x00", t.TempDir()) // another container of the pod
	start("4", "sleep\x00infinity\x00", root)
	if ExpectsNode(root, nil) || !ExpectsNode(root, []string{"KAFKA_PROCESS_ROLES=broker"}) {
		t.Error("without a start command, only the roles show that a node will run")
	}
	start("1", "sh\x00-c\x00skiff container\x00", root)
	if !ExpectsNode(root, nil) {
		t.Error("the start command was not found")
	}
	expect(7)
	start("3", "/usr/bin/skiff\x00container\x00--no-init\x00", root)
	expect(3)
}

func TestFormatOfAnotherUserIsRefused(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	appendToFile(t, filepath.Join(root, "proc/self/mounts"), "overlay /\n")
	if err := (Format{Users: []string{"SCRAM-SHA-512 ann pw"}}).Save(root, nil); err != nil {
		t.Fatal(err)
	}
	c, err := Load(root, nil)
	if err != nil || len(c.Users) != 1 {
		t.Fatalf("got %+v, %v; want one user", c, err)
	}
	if err := os.Chown(c.UsersFile, 54321, -1); err != nil {
		t.Skipf("only root can give a file away: %v", err)
	}
	if _, err := Load(root, nil); err == nil || !strings.Contains(err.Error(), "belongs to user 54321") {
		t.Errorf("got %v, want a refusal", err)
	}
}

// A keystore for Kafka names no node. The quorum would refuse it, unless its subject is a super user.
func TestSingleVoterWithAForeignCertificateStaysOnLoopback(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	appendToFile(t, filepath.Join(root, "proc/self/mounts"), "overlay /\n")
	dir := pki.Directory(filepath.Join(root, "pki"))
	if _, err := dir.Create(pki.CreateOptions{Cluster: "test", Holders: []pki.Holder{pki.Client(pki.Admin)}},
		time.Now()); err != nil {
		t.Fatal(err)
	}
	environ := []string{
		"KAFKA_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
		"KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:SSL", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093",
		"KAFKA_SSL_KEYSTORE_LOCATION=" + dir.Path(pki.Admin, pki.KeystoreFile),
		"KAFKA_SSL_TRUSTSTORE_LOCATION=" + dir.Path(pki.Admin, pki.CAFile),
	}
	for superUsers, want := range map[string]string{"User:CN=other": "127.0.0.1:9093", "User:CN=admin": ":9093"} {
		c, err := Load(root, append(environ, "KAFKA_SUPER_USERS="+superUsers))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Quorum.Listener.Address(); got != want || c.Quorum.Exposed() {
			t.Errorf("super.users=%s: the quorum listens on %s, want %s and TLS beyond loopback", superUsers, got, want)
		}
	}
}

func appendToFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteString(content); err != nil {
		t.Fatal(err)
	}
}
