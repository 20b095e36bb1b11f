package monitoring

import (
	"os"
	"os/exec"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// needProgram skips the test if a program of Debian's package prometheus is missing.
func needProgram(t *testing.T, name string) {
	t.Helper()
	harness.SkipIfShort(t)
	if _, err := exec.LookPath(name); err != nil {
		if os.Getenv("SKIFF_CI") != "" {
			t.Fatalf("%s is not installed, but SKIFF_CI requires it", name)
		}
		t.Skipf("%s is not installed", name)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
