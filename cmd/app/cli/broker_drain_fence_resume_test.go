package cli

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/internal/exit"
)

func TestHoldsRefuseBadInput(t *testing.T) {
	for _, verb := range []string{"drain", "fence", "resume"} {
		for _, bad := range []string{"x", "1.5", "99999999999"} {
			code, _, stderr := skiff(t, "broker", verb, bad, "--controllers", "127.0.0.1:1")
			if code != exit.CodeUsage || !strings.Contains(stderr, "is not a valid broker id") ||
				!strings.Contains(stderr, "skiff broker list") {
				t.Errorf("%s %q: exit %d: %s", verb, bad, code, stderr)
			}
		}
		if code, _, stderr := skiff(t, "broker", verb); code != exit.CodeUsage {
			t.Errorf("%s of nothing: exit %d: %s", verb, code, stderr)
		}
	}
}
