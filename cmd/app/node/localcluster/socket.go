package localcluster

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/exit"
)

// socketPathMax is a Unix socket path length that all systems accept. The limit on macOS is 104 bytes.
const socketPathMax = 100

// socketPath returns DATA/up.sock. If that path is too long, it returns a path in the temporary directory, derived from
// a hash of DATA.
func socketPath(data string) (string, error) {
	dir, err := filepath.Abs(data)
	if err != nil {
		return "", exit.Failed("", "%v", err)
	}
	path := filepath.Join(dir, "up.sock")
	if len(path) <= socketPathMax {
		return path, nil
	}
	sum := sha256.Sum256([]byte(dir))
	return filepath.Join(os.TempDir(), fmt.Sprintf("skiff-%d-%x.sock", os.Getuid(), sum[:8])), nil
}
