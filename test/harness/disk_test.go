package harness_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

const diskBytes = 300 << 20

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestAPowerCutKeepsOnlyWhatWasSynced(t *testing.T) {
	for _, fileSystem := range []string{harness.Ext4, harness.XFS} {
		t.Run(fileSystem, func(t *testing.T) {
			harness.NeedDisks(t, fileSystem)
			d := harness.MountDisks(t, t.TempDir(), fileSystem, diskBytes, "d")["d"]
			f, err := os.Create(filepath.Join(d.Path(), "file"))
			must(t, err)
			_, err = f.WriteString("synced")
			must(t, errors.Join(err, d.Sync()))
			_, err = f.WriteString(", and cached")
			must(t, errors.Join(err, f.Close(), d.Fail(), d.Reboot()))
			if got, err := os.ReadFile(f.Name()); string(got) != "synced" {
				t.Errorf("the file holds %q (%v), want only the synced part", got, err)
			}
		})
	}
}

func TestAPowerCutDoesNotFillAFreedDiskAgain(t *testing.T) {
	for _, fileSystem := range []string{harness.Ext4, harness.XFS} {
		t.Run(fileSystem, func(t *testing.T) {
			harness.NeedDisks(t, fileSystem)
			d := harness.MountDisks(t, t.TempDir(), fileSystem, diskBytes, "d")["d"]
			must(t, errors.Join(d.Fill(), d.Sync(), d.Free(), d.Fail(), d.Reboot()))
			must(t, os.WriteFile(filepath.Join(d.Path(), "file"), make([]byte, 10<<20), 0o600))
		})
	}
}

func TestAFaultyDiskRefusesWritesUntilItIsRepaired(t *testing.T) {
	harness.NeedDisks(t, harness.Ext4)
	d := harness.MountDisks(t, t.TempDir(), harness.Ext4, diskBytes, "d")["d"]
	for i, c := range []struct {
		inject, repair func() error
		want           error
	}{{d.Fill, d.Free, syscall.ENOSPC}, {d.MakeReadOnly, d.Reboot, syscall.EROFS}, {d.Fail, d.Reboot, syscall.EIO}} {
		write := func() error { return os.WriteFile(filepath.Join(d.Path(), fmt.Sprint(i)), make([]byte, 1<<20), 0o600) }
		must(t, c.inject())
		if err := write(); !errors.Is(err, c.want) {
			t.Errorf("a write returns %v, want %v", err, c.want)
		}
		must(t, errors.Join(c.repair(), write()))
	}
}

// The test runs itself in a second process, and kills that.
func TestAKilledTestLeavesNoDiskAndNoNetwork(t *testing.T) {
	const variable = "SKIFF_TEST_KILLED_IN"
	harness.NeedDisks(t, harness.Ext4)
	harness.NeedNamespaces(t)
	if dir := os.Getenv(variable); dir != "" {
		disks := harness.MountDisks(t, dir, harness.Ext4, diskBytes, "b1")
		c := harness.Start(t, harness.Options{Dir: dir, Controllers: 1, Brokers: 1, Namespaces: true})
		must(t, disks["b1"].Freeze())
		fmt.Fprintf(os.Stdout, "/sys/class/net/skiff%d\n", c.Wires().Number())
		_, err := io.Copy(io.Discard, os.Stdin)
		t.Fatalf("not killed: %v", err)
	}
	dir := harness.NewDir(t)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir, "TMPDIR="+dir, "SKIFF_BIN="+harness.Binary(t))
	_, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, errors.Join(err, cmd.Start()))
	line, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	bridge := strings.TrimSpace(line)
	_, err = os.Stat(bridge)
	must(t, errors.Join(err, cmd.Process.Kill()))
	_ = cmd.Wait() // it reports the kill
	harness.Eventually(t, time.Minute, "everything is removed", func() error {
		if _, err := os.Stat(bridge); !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s exists", bridge)
		}
		loops, err := exec.Command("losetup", "--list").Output()
		if strings.Contains(string(loops), filepath.Base(dir)) {
			return fmt.Errorf("a loop device is in use:\n%s", loops)
		}
		return err
	})
}
