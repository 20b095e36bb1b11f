package harness

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/invariants"
)

// findViolations returns an error if a node of the cluster in dir has logged a violated invariant. The node has
// crashed in that case, but a test that kills and restarts nodes might not notice.
func findViolations(dir string) error {
	logs, err := fs.Glob(os.DirFS(dir), "logs/*.log")
	for _, name := range logs {
		text, readErr := os.ReadFile(filepath.Join(dir, name))
		err = errors.Join(err, readErr)
		if i := bytes.Index(text, []byte(invariants.Marker)); i >= 0 {
			line, _, _ := bytes.Cut(text[i:], []byte("\n"))
			err = errors.Join(err, fmt.Errorf("%s: %s", name, line))
		}
	}
	return err
}
