package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/test/harness"
)

// tokenKey is the delegation.token.secret.key of the clusters of this package.
const tokenKey = "delegation.token.secret.key=end-to-end"

// skiff runs the tool with the given standard input, and returns its combined output.
func (a *administration) skiff(t *testing.T, stdin string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(t), append(args, "--data", a.Dir())...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// must runs the tool and fails the test on an error.
func (a *administration) must(t *testing.T, args ...string) string {
	t.Helper()
	out, err := a.skiff(t, "correct horse\n", args...)
	if err != nil {
		t.Fatalf("skiff %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// accessIsKept checks that ACLs, credentials and tokens are stored, and that no output shows a key.
func accessIsKept(t *testing.T, a *administration) {
	aclsAreKept(t, a)
	scramsAreKept(t, a)
	tokensAreKept(t, a)
}

// justBefore returns the metadata offset before the newest history line that contains the given text.
func justBefore(t *testing.T, a *administration, change string) string {
	t.Helper()
	var told []struct {
		Offset int64 `json:"metadata_offset"`
		Change string
	}
	out, err := a.Skiff("history", "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &told)
	}
	for _, c := range slices.Backward(told) {
		if strings.Contains(c.Change, change) {
			return fmt.Sprint(c.Offset - 1)
		}
	}
	t.Fatalf("no history line contains %q: %v\n%s", change, err, out)
	return ""
}

func aclsAreKept(t *testing.T, a *administration) {
	create := []string{"acl", "create", "--topic", "orders", "--allow-principal", "User:ann", "--operation", "read,write"}
	if out := a.must(t, append(create, "--dry-run")...); strings.Contains(a.must(t, "acl", "list"), "orders") {
		t.Errorf("the dry run printed\n%s", out)
	}
	if out := a.must(t, create...); !strings.Contains(out, "set authorizer.class.name") {
		t.Errorf("no warning that this is not enforced:\n%s", out)
	}
	const read = "allow User:ann from * to read topic literal orders"
	if out := a.must(t, "acl", "list", "--topic", "orders"); !strings.Contains(out, read) ||
		!strings.Contains(out, "to write topic") {
		t.Errorf("listed\n%s", out)
	}
	if out := a.must(t, "acl", "delete", "--principal", "User:ann", "--operation",
		"write"); !strings.Contains(out, "to write topic") || strings.Contains(out, read) {
		t.Errorf("deleted\n%s", out)
	}
	then, now := a.must(t, "acl", "list", "--as-of", justBefore(t, a, "entry removed")), a.must(t, "acl", "list")
	if !strings.Contains(then, "to write topic") || strings.Contains(now, "to write topic") {
		t.Errorf("before the deletion\n%s\nafter it\n%s", then, now)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := a.admin(t).DescribeACLs(ctx,
		kadm.NewACLs().AnyResource().Allow().AllowHosts().Deny().DenyHosts().Operations().ResourcePatternType(kadm.ACLPatternAny))
	if err != nil && !errors.Is(err, kerr.SecurityDisabled) {
		t.Error(err)
	}
	if out := a.must(t, "history"); !strings.Contains(out, "access control entry added: "+read) {
		t.Errorf("the history does not contain the ACL:\n%s", out)
	}
}

func scramsAreKept(t *testing.T, a *administration) {
	a.must(t, "user", "set", "bob", "--mechanism", "SCRAM-SHA-512")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	admin := a.admin(t)
	if r, err := admin.AlterUserSCRAMs(ctx, nil,
		[]kadm.UpsertSCRAM{
			{User: "ann", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "battery staple"},
		}); err != nil || r.Error() != nil {
		t.Fatalf("%v %v", r, err)
	}
	a.eventually(t, "the broker that is asked knows both users", func() error {
		r, err := admin.DescribeUserSCRAMs(ctx)
		if err == nil &&
			(len(r) != 2 || r["ann"].CredInfos[0].Iterations != 4096 || r["bob"].CredInfos[0].Mechanism != kadm.ScramSha512) {
			err = fmt.Errorf("described %+v", r)
		}
		return err
	})
	if out := a.must(t, "user", "list"); !strings.Contains(out, "SCRAM-SHA-512") {
		t.Errorf("listed\n%s", out)
	}
	out := a.must(t, "user", "delete", "bob", "--mechanism", "SCRAM-SHA-512", "--dry-run") + a.must(t, "history")
	if strings.Contains(out, "stored_key") || strings.Contains(out, "storedKey") {
		t.Errorf("a key is shown:\n%s", out)
	}
	a.must(t, "user", "delete", "bob", "--mechanism", "SCRAM-SHA-512")
	then, now := a.must(t, "user", "list", "--as-of", justBefore(t, a, "bob")), a.must(t, "user", "list")
	if !strings.Contains(then, "bob") || strings.Contains(now, "bob") {
		t.Errorf("before the deletion\n%s\nafter it\n%s", then, now)
	}
}

func tokensAreKept(t *testing.T, a *administration) {
	var made struct{ ID, HMAC string }
	out, err := a.Skiff("token", "create", "--owner", "User:ann", "--max-lifetime", "1h", "-o", "json")
	if err == nil {
		err = json.Unmarshal([]byte(out), &made)
	}
	if err != nil || made.HMAC == "" {
		t.Fatalf("%v\n%s", err, out)
	}
	if out := a.must(t, "token", "list", "--owner", "User:ann"); !strings.Contains(out, made.ID) ||
		strings.Contains(out, made.HMAC) {
		t.Errorf("listed\n%s", out)
	}
	a.must(t, "token", "renew", made.ID, "--for", "30m")
	a.must(t, "token", "expire", made.ID)
	if out := a.must(t, "token", "list"); strings.Contains(out, made.ID) {
		t.Errorf("after the end\n%s", out)
	}
	if out := a.must(t, "token", "list", "--as-of", justBefore(t, a, made.ID)); !strings.Contains(out, made.ID) {
		t.Errorf("before the end\n%s", out)
	}
	if out, err := a.skiff(t, "", "token", "renew", made.ID); err == nil ||
		!strings.Contains(out, "there is no delegation token") {
		t.Errorf("%v\n%s", err, out)
	}
}
