package harness

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/skiffmq/skiff/internal/invariants"
)

func TestAViolationInANodeLogIsFound(t *testing.T) {
	dir := t.TempDir()
	log := fmt.Appendf(nil, "started\npanic: %v\nstarted\n", &invariants.Violation{Invariant: 12, Detail: "test"})
	if err := os.CopyFS(dir, fstest.MapFS{"logs/b1.log": {Data: log}}); err != nil {
		t.Fatal(err)
	}
	if err := findViolations(dir); err == nil || !strings.HasSuffix(err.Error(), "I12: test") {
		t.Errorf("got %v, want the violation", err)
	}
}
