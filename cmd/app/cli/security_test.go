package cli

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

// Incomplete or invalid arguments are rejected before any request is sent.
func TestSecurityCommandsValidateArguments(t *testing.T) {
	t.Setenv("SKIFF_DATA", t.TempDir())
	for _, args := range [][]string{
		{"acl", "create"}, {"acl", "create", "--topic", "", "--principal", "User:a", "--operation", "read"},
		{"acl", "create", "--topic", "x", "--principal", "User:a", "--operation", "fly"},
		{"acl", "delete"}, {"acl", "delete", "--resource-pattern-type", "none"},
		{"user", "set"}, {"user", "delete", "ann", "--mechanism", "PLAIN"}, {"user", "delete", ""},
		{"token", "create"}, {"token", "create", "--owner", "ann"},
		{"token", "create", "--owner", "User:ann", "--renewer", "bob"},
		{"token", "expire", "id", "--in", "-1s"}, {"token", "renew"},
	} {
		code, stdout, stderr := skiff(t, args...)
		if code != exit.CodeUsage || stdout != "" || strings.Count(stderr, "\n") != 2 {
			t.Errorf("%q: exit %d, %q, %q", args, code, stdout, stderr)
		}
	}
}
