package security

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// expectOutput runs the tool and checks its output. A word with the prefix "!" must be absent.
func expectOutput(t *testing.T, c *harness.Cluster, line string, words ...string) {
	t.Helper()
	out := skiff(t, c, append(strings.Fields(line), "--timeout", "50s")...)
	for _, word := range words {
		if text, absent := strings.CutPrefix(word, "!"); strings.Contains(out, text) == absent {
			t.Errorf("skiff %s: want %q in\n%s", line, word, out)
		}
	}
}

func expectToolError(t *testing.T, c *harness.Cluster, line, want string) {
	t.Helper()
	if _, err := c.Skiff(strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("skiff %s: got %v, want an error with %q", line, err, want)
	}
}

func TestUpSecurePrintsAKcatLineThatWorks(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	c.Stop()
	line := regexp.MustCompile(`kcat -F .*`).FindString(c.Output())
	if password, err := c.Secrets().Password(); err != nil || line == "" || strings.Contains(c.Output(), password) {
		t.Fatalf("want a kcat line and no password (%v):\n%s", err, c.Output())
	}
	for _, command := range []string{"topic create orders", "broker list"} {
		expectToolError(t, c, command, "is not running")
	}
	c.Start() // the credentials must survive a restart
	out := runProgram(t.Context(), t, "", append(strings.Fields(line), "-m", "60")...)
	if !strings.Contains(out, "broker 1 at "+c.BootstrapServers()[0]) {
		t.Errorf("%s printed\n%s", line, out)
	}
}

func TestToolWorksWithACertificateOrAPassword(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	for _, line := range []string{
		"topic create orders", "topic describe orders", "topic list --controllers " + c.Controllers()[0],
		"topic list --bootstrap-server " + c.BootstrapServers()[0],
		"broker list", "group list", "feature list", "quota list", "reassign list", "config get topic orders",
		"snapshot save " + filepath.Join(t.TempDir(), "saved") + " --from " + c.Controllers()[0],
	} {
		expectOutput(t, c, line)
	}

	setPassword(t, c, "ops")
	c.AwaitAgreement(patience)
	file := " --command-config " + passwordFile(t, c, "ops", appPassword)
	asOps := file + " --bootstrap-server " + c.BootstrapServers()[0]
	expectToolError(t, c, "broker list"+file, "the quorum accepts only client certificates")
	expectToolError(t, c, "acl list"+asOps, "CLUSTER_AUTHORIZATION_FAILED")
	expectToolError(t, c, "group list --command-config "+passwordFile(t, c, "ops", "wrong"), "SASL_AUTHENTICATION_FAILED")

	expectOutput(t, c, "acl add --allow-principal User:ops --cluster --operation Alter")
	c.AwaitAgreement(patience)
	setPassword(t, c, "bob", strings.Fields(asOps)...)
	expectOutput(t, c, "user list bob"+asOps, "SCRAM-SHA-256", "SCRAM-SHA-512")
	expectOutput(t, c, "acl add --allow-principal User:bob --producer --topic orders"+asOps)
	expectOutput(t, c, "acl remove --force --allow-principal User:bob --operation Create --topic orders"+asOps,
		"to create", "!to write")
	expectOutput(t, c, "acl list --topic orders"+asOps,
		"allow User:bob from * to write topic literal orders", "!to create")
	expectOutput(t, c, "user delete bob --dry-run -o json", "SCRAM-SHA-256", "SCRAM-SHA-512")
	expectOutput(t, c, "user delete bob"+asOps)
	expectToolError(t, c, "user delete bob", "no such credential")
	expectOutput(t, c, "history --by User:ops", "credential removed", "by User:ops", "!was created")
	expectOutput(t, c, "history --by User:CN=admin", "topic orders", "!user bob", "!User:bob")
}

func TestToolNeedsOnlyTheRightsOfKafkasTools(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	setPassword(t, c, "alice")
	expectOutput(t, c, "topic create orders")
	expectOutput(t, c, "acl add --allow-principal User:alice --consumer --topic orders --group billing")
	expectOutput(t, c, "acl add --allow-principal User:alice --operation Alter,AlterConfigs --topic orders")
	expectOutput(t, c, "acl add --allow-principal User:alice --operation Delete --group billing")
	c.AwaitAgreement(patience)
	asAlice := " --command-config " + passwordFile(t, c, "alice", appPassword) +
		" --bootstrap-server " + c.BootstrapServers()[0]

	expectOutput(t, c, "group reset billing orders --to-earliest --create"+asAlice, "orders")
	expectOutput(t, c, "group describe billing"+asAlice, "orders", "Empty")
	expectOutput(t, c, "explain group billing"+asAlice, "without members")
	expectOutput(t, c, "group list"+asAlice, "billing")
	expectToolError(t, c, "group describe payroll"+asAlice, "GROUP_AUTHORIZATION_FAILED")
	expectOutput(t, c, "group delete billing"+asAlice, "billing")

	expectToolError(t, c, "topic alter orders --partitions 9 --config retention.ms=soon"+asAlice, "nothing was changed")
	expectOutput(t, c, "topic alter orders --partitions 7 --config retention.ms=123456"+asAlice)
	expectOutput(t, c, "config set topic orders segment.ms=654321"+asAlice)
	expectOutput(t, c, "config unset topic orders retention.ms"+asAlice)
	expectOutput(t, c, "topic describe orders -o json"+asAlice, `"partition": 6`, "654321", "!123456")
	expectToolError(t, c, "config set cluster log.retention.ms=1"+asAlice, "CLUSTER_AUTHORIZATION_FAILED")
}

func TestACLAddNamesTheBrokersThatIgnoreACLs(t *testing.T) {
	t.Parallel()
	for c, want := range map[*harness.Cluster]string{
		startSecure(t, 1): "",
		harness.Start(t,
			harness.Options{
				Controllers: 1, Brokers: 1,
			}): "note: brokers [1] do not enforce ACLs, because they do not set authorizer.class.name\n",
	} {
		harness.Eventually(t, patience, "the broker has reported", func() error {
			var stderr strings.Builder
			add := exec.Command(harness.Binary(t), "acl", "add", "--data", c.Dir(),
				"--allow-principal", "User:a", "--producer", "--topic", "t")
			add.Stderr = &stderr
			if err := add.Run(); err != nil || stderr.String() != want {
				return fmt.Errorf("got %q (%v), want %q", &stderr, fmt.Sprint(err), want)
			}
			return nil
		})
	}
}

// The cluster is open, so a client without credentials can create a password.
func TestReviewRemovesWhatAnIntruderLeft(t *testing.T) {
	t.Parallel()
	c := harness.Start(t,
		harness.Options{Controllers: 1, Brokers: 1, Set: []string{"delegation.token.secret.key=for-tests"}})
	setPassword(t, c, "mallory", "--bootstrap-server", c.BootstrapServers()[0])
	setPassword(t, c, "alice")
	expectOutput(t, c, "acl add --allow-principal User:* --operation All --topic *")
	expectOutput(t, c, "token create --owner User:trudy")
	before := fmt.Sprint(" --before ", c.AwaitAgreement(patience).MetadataOffset)

	setPassword(t, c, "alice")
	expectOutput(t, c, "acl add --allow-principal User:bob --operation All --topic orders")
	expectOutput(t, c, "security review", "mallory", "User:ANONYMOUS", "trudy", "User:*", "alice", "User:bob", "!unknown")
	expectOutput(t, c, "security review"+before, "mallory", "trudy", "User:*", "!user alice", "!User:bob")
	expectToolError(t, c, "security review --reset", "--reset needs --before")
	expectOutput(t, c, "security review --reset"+before)
	expectOutput(t, c, "security review", "!mallory", "!trudy", "!User:*", "SCRAM-SHA-256 of user alice",
		"SCRAM-SHA-512 of user alice", "User:bob")
	expectOutput(t, c, "security review --reset --before 0s", "user alice", "User:bob")
}
