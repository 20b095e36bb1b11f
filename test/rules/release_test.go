package rules_test

import (
	"os/exec"
	"strings"
	"testing"
)

func TestNoReleasedProgramHasTheMadeUpLevel(t *testing.T) {
	for pattern, want := range map[string]bool{"../../cmd/...": false, "../harness/nextlevel": true} {
		out, err := exec.Command("go", "list", "-deps", pattern).Output()
		if got := strings.Contains(string(out), "/fsm/leveltest\n"); err != nil || got != want {
			t.Errorf("%s imports fsm/leveltest: %t, want %t: %v", pattern, got, want, err)
		}
	}
}
