package localcluster

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestPauseReturnsWhenEveryThreadHasStopped(t *testing.T) {
	r := begin(t, options(t.TempDir()))
	r.ready()
	for range 100 {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", r.do("b1", Pause).PID))
		if len(threads) == 0 {
			t.Fatalf("found no threads: %v", err)
		}
		for _, thread := range threads {
			if status, err := os.ReadFile(thread); !bytes.Contains(status, []byte("State:\tT")) {
				t.Fatalf("%s: %.60q, %v", thread, status, err)
			}
		}
		r.do("b1", Resume)
	}
	r.stop()
}
