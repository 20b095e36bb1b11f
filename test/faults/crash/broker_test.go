package crash_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/skiffmq/skiff/brokerd"
	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/test/faults/crash"
)

func init() {
	work["broker"] = func(args []string) error {
		_, err := brokerd.Open(brokerd.Config{
			NodeID: 1, Dirs: []string{filepath.Join(args[0], "new", "logs")}, Controllers: []string{"127.0.0.1:1"},
			Listeners: []brokerd.Listener{{Name: "PLAINTEXT", Address: "127.0.0.1:0"}},
		})
		return err
	}
}

// Flushed records are safe only if all directories above them survive.
func TestNewBrokerDirectoriesSurviveAPowerCut(t *testing.T) {
	t.Setenv(crash.Everything, "power-9999") // after the last sync
	crash.Scenario{
		Command: func(dir string) *exec.Cmd { return process("broker", dir) },
		Check: func(t testing.TB, dir string, _ crash.Cut) {
			for _, name := range []string{"meta", logdir.MetadataName, stray.PartitionsDir, stray.Dir} {
				if _, err := os.Stat(filepath.Join(dir, "new", "logs", name)); err != nil {
					t.Error(err)
				}
			}
		},
		Disk: "*",
	}.Run(t)
}
