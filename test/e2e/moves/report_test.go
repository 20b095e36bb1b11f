package moves

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"
)

// report is the readable summary of a run.
type report struct {
	t     *testing.T
	began time.Time
	lines []string
}

func newReport(t *testing.T) *report { return &report{t: t, began: time.Now()} }

// note adds a line, with the time since the beginning.
func (r *report) note(format string, args ...any) {
	line := fmt.Sprintf("%7.2fs ", time.Since(r.began).Seconds()) + fmt.Sprintf(format, args...)
	r.t.Log(line)
	r.lines = append(r.lines, line)
}

// write writes the report in Markdown, if a file is named.
func (r *report) write(t *testing.T, path string) error {
	if path == "" {
		return nil
	}
	conclusion := "passed"
	if t.Failed() {
		conclusion = "FAILED"
	}
	var b strings.Builder
	fmt.Fprintf(&b, "# Everything moves, %s: %s\n\n", r.began.UTC().Format("2006-01-02 15:04"), conclusion)
	fmt.Fprintf(&b, "`make long SUITE=moves`, %d CPUs. ", runtime.NumCPU())
	fmt.Fprintf(&b, "%d partitions with 3 replicas on %d brokers in 3 racks, and %d that are reassigned.\n\n",
		sizes().rolled, sizes().brokers, sizes().moved)
	fmt.Fprintf(&b, "```\n%s\n```\n", strings.Join(r.lines, "\n"))
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(b.String()), 0o644)
}
