package harness

import (
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

func TestProcessHasItsOwnOutputAndExitCode(t *testing.T) {
	log := filepath.Join(t.TempDir(), "shared.log")
	if code := StartProcess(t, exec.Command("sh", "-c", "echo first run; exit 3"), log).Wait(t); code != 3 {
		t.Errorf("exit code %d, want 3", code)
	}
	var p *Process
	t.Run("running", func(t *testing.T) {
		p = StartProcess(t, exec.Command("sh", "-c", "echo second run >&2; exec sleep 600"), log)
		if line := p.AwaitLine(t, "run"); line != "second run\n" || !p.Running() {
			t.Errorf("line %q, running %t", line, p.Running())
		}
	})
	if p.Running() || p.Stop(t, syscall.SIGTERM) != -1 {
		t.Error("the end of its test did not kill the process")
	}
}
