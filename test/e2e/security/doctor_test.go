package security

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/pki"
)

func TestDescribeOnTheClusterIsEnoughForDoctor(t *testing.T) {
	t.Parallel()
	c := startSecure(t, 1)
	dir := c.Secrets().PKI()
	skiff(t, c, "pki", "create", "--out", string(dir), "--clients", "monitor")
	skiff(t, c, "topic", "create", "orders")
	// A denial that waited for this timeout would fail the test run.
	as := " --timeout 1h --controllers " + c.Controllers()[0] +
		" --command-config " + dir.Path("monitor", pki.ClientConfigFile)
	allowed := []string{
		"explain orders-0", "explain broker 1", "explain orders --as-of 0s",
		"broker list", "broker describe 1", "reassign list", "history orders-0",
	}
	denied := []string{"security review", "quota list", "snapshot save " + t.TempDir() + "/saved --from " + c.Controllers()[0]}

	for _, line := range append(allowed, "quota list", "topic list", "quorum status", "acl list") {
		expectToolError(t, c, line+as, "User:CN=monitor may not call")
	}
	out, err := c.Skiff(strings.Fields("doctor" + as)...)
	if err == nil || !strings.Contains(out, "no ACL allows") || !strings.Contains(out, "skiff acl add") {
		t.Errorf("doctor without any right: %v\n%s", err, out)
	}

	expectOutput(t, c, "acl add --allow-principal User:CN=monitor --cluster --operation Describe")
	c.AwaitAgreement(patience)
	expectOutput(t, c, "doctor"+as, "no problem found", "1 of 1 brokers are active")
	for _, line := range allowed {
		expectOutput(t, c, line+as)
	}
	for _, line := range denied {
		expectToolError(t, c, line+as, "it is not in super.users")
	}
}
