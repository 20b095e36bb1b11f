package harness

import (
	"os"
	"os/exec"
	"testing"
)

// NeedMounts skips the test if mount namespaces are unavailable. For root with SKIFF_CI=1 it fails the test instead.
func NeedMounts(t testing.TB) {
	t.Helper()
	SkipIfShort(t)
	out, err := exec.Command("unshare", "--mount", "true").CombinedOutput()
	if err == nil {
		return
	}
	if os.Getenv("SKIFF_CI") == "1" && os.Geteuid() == 0 {
		t.Fatalf("mount namespaces are not permitted here: %v: %s", err, out)
	}
	t.Skipf("a private mount requires root and unshare: %v: %s", err, out)
}
