package harness

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/skiffmq/skiff/cmd/app/node/localcluster"
)

// janitorVariable makes the test binary run as the janitor of the directory that it names.
const janitorVariable = "SKIFF_TEST_JANITOR"

// startJanitor starts a process that removes the disks and the network of dir if the test process dies. They would
// otherwise stay in the kernel, and a frozen disk would even keep its node alive.
func startJanitor(t testing.TB, dir string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), janitorVariable+"="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not reach it
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cmd.Process.Kill(); err != nil {
			t.Errorf("stop the janitor: %v", err)
		}
		_ = cmd.Wait() // it reports the kill
	})
}

// runJanitor waits for the end of its standard input, which the kernel closes when the test process dies.
func runJanitor(dir string) error {
	_, err := io.Copy(io.Discard, os.Stdin)
	images, globErr := fs.Glob(os.DirFS(dir), "*"+imageSuffix)
	for _, image := range images {
		d := Disk{path: filepath.Join(dir, strings.TrimSuffix(image, imageSuffix))}
		err = errors.Join(err, d.remove(false))
	}
	return errors.Join(err, globErr, removeNetwork(dir))
}

// removeNetwork removes the network namespaces that a killed `skiff up` has left behind.
func removeNetwork(dir string) error {
	state, err := localcluster.ReadState(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if wires, ok := state.Wires(); ok {
		return wires.RemoveLeftovers(dir)
	}
	return err
}
