package torture

import (
	"strings"
	"syscall"
	"testing"
	"time"
)

// One voter stays down after a "correction". The check must notice that with and without the kill of a second voter.
func TestMistakeWithoutRecoveryIsFound(t *testing.T) {
	t.Parallel()
	r := newMistakeRun(t)
	voters := r.leaderFirst()
	voters[1].stop(syscall.SIGKILL)

	r.healthLimit = time.Second
	if err := r.checkRecovery(nil); err == nil || !strings.Contains(err.Error(), "the cluster is healthy") {
		t.Errorf("one voter is down: got %v, want a failed health check", err)
	}
	r.writeLimit = time.Second
	if err := r.checkRecovery(voters[2]); err == nil || !strings.Contains(err.Error(), "metadata can be written") {
		t.Errorf("two voters are down: got %v, want a failed write", err)
	}
}
