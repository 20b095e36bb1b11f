package security

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
	"github.com/skiffmq/skiff/internal/pki"
)

func TestToolFindsTheQuorumThroughABrokerOrSaysWhyNot(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	state, err := localcluster.ReadState(c.Dir())
	if err != nil {
		t.Fatal(err)
	}
	skiff(t, c, "topic", "create", "orders")
	viaTLS := " --bootstrap-server " + state.TLSAddresses()[0] + " --command-config "
	asAdmin := viaTLS + c.Secrets().CertificateConfig()
	for _, line := range []string{
		"doctor", "explain orders-0", "explain broker 1", "history", "quorum status",
		"balance status", "quota list", "reassign list", "feature list",
		"topic create new --dry-run", "topic list --as-of 0s", "quota set user a producer_byte_rate=1000",
	} {
		expectOutput(t, c, line+asAdmin)
	}

	setPassword(t, c, "ops")
	expectOutput(t, c, "acl add --allow-principal User:ops --cluster --operation Describe")
	expectOutput(t, c, "acl add --allow-principal User:ops --topic orders --operation All")
	c.AwaitAgreement(patience)
	password := passwordFile(t, c, "ops", appPassword)
	withPassword := " --bootstrap-server " + c.BootstrapServers()[0] + " --command-config " + password
	expectToolError(t, c, "quota list"+withPassword, "the quorum accepts only client certificates")
	expectOutput(t, c, "topic alter orders --config retention.ms=123456"+withPassword)

	text, err := os.ReadFile(password)
	plaintext := password + ".plaintext"
	if err := errors.Join(err, os.WriteFile(plaintext, append(text, "\ncontroller.tls=off\n"...), 0o600)); err != nil {
		t.Fatal(err)
	}
	expectToolError(t, c, "history"+withPassword+".plaintext",
		"the quorum refuses this client: the quorum port requires TLS")

	c.Kill("c1")
	expectToolError(t, c, "history"+asAdmin, "no answer from the quorum at "+c.Controllers()[0])
}

func TestADeniedCertificateIsReportedAtOnce(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	dir := c.Secrets().PKI()
	skiff(t, c, "pki", "create", "--out", string(dir), "--clients", "thief")
	skiff(t, c, "pki", "deny", "--cert", dir.Path("thief", pki.CertFile))
	c.AwaitAgreement(patience)
	// A command that waited for this timeout would fail the test run.
	as := " --timeout 1h --controllers " + c.Controllers()[0] +
		" --command-config " + dir.Path("thief", pki.ClientConfigFile)
	for _, line := range []string{
		"topic list", "topic create a --dry-run", "quota list",
		"history", "explain broker 1", "balance status", "quorum status",
	} {
		_, err := c.Skiff(strings.Fields(line + as)...)
		if text := fmt.Sprint(err); !strings.Contains(text, "refused our certificate") ||
			!strings.Contains(text, "skiff pki denied") || strings.Contains(text, "no active controller") {
			t.Errorf("%s: %v", line, err)
		}
	}
}
