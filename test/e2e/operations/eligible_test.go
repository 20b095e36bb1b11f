package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/test/harness"
)

// The cluster gets its min.insync.replicas before the first broker registers. Later the last ISR member loses its log
// in a power failure, and returns first. It must not lead, because the followers would truncate their complete logs.
func TestCompleteLogsWinInAClusterThatWasConfiguredBeforeItsBrokers(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.bootstrap = []string{"c1"}
	s.sh.Export("SKIFF_CONTROLLERS=" + s.address("c1"))
	await := func(script string) (out string) {
		t.Helper()
		harness.Eventually(t, patience, script, func() (err error) {
			var code int
			if out, code, err = s.sh.Run(t.Context(), script); err == nil && code != 0 {
				err = fmt.Errorf("exit code %d: %s", code, out)
			}
			return err
		})
		return out
	}
	s.add("c1", 101)
	await("skiff quorum init --voters 101@" + s.address("c1"))
	await("skiff config set cluster min.insync.replicas=2")
	for id := int32(1); id <= 3; id++ {
		s.add(fmt.Sprint("b", id), id)
	}
	const fullISR = `skiff topic list -o json | grep '"under_replicated": 0'`
	await("skiff topic create orders --partitions 1 --replication-factor 3")
	await(fullISR)
	await("seq -f record-%g 1000 | skiff topic produce orders")

	s.signal("b3", syscall.SIGTERM)
	s.signal("b2", syscall.SIGTERM)
	s.signal("b1", syscall.SIGKILL)
	segments, err := filepath.Glob(filepath.Join(s.machines["b1"].data, "partitions", "*", "*.log"))
	if len(segments) != 1 {
		t.Fatalf("segments %v, %v; want one", segments, err)
	}
	s.must(os.Truncate(segments[0], 0))
	s.must(os.Remove(filepath.Join(s.machines["b1"].data, "boot")))

	s.start("b1")
	await("skiff history | grep 'broker 1 restarted without a clean stop'")
	s.start("b2")
	s.start("b3")
	await(fullISR)
	if got := strings.Count(await("skiff topic consume orders --from start"), "record-"); got != 1000 {
		t.Errorf("%d of 1000 acknowledged records are left", got)
	}
}
