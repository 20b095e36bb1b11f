package operations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skiffmq/skiff/test/harness"
)

// Skiff implements toolRunner.
func (s *site) Skiff(args ...string) (string, error) {
	out, err := exec.Command(harness.Binary(s.t),
		append(args, "--controllers", strings.Join(s.addressesOf(s.bootstrap), ","))...).Output()
	return string(out), err
}

func TestDoctorFindsWrongClocks(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("changing the clock of a process needs amd64")
	}
	t.Parallel()
	o := &operator{site: newSite(t)}
	fast := filepath.Join(t.TempDir(), "skiff")
	o.must(harness.CopyWithWrongClock(harness.Binary(t), fast, time.Hour+30*time.Second))
	o.commands = map[string][]string{"c3": {fast}, "b1": {fast}}
	repair := func(name string) {
		o.signal(name, syscall.SIGTERM)
		delete(o.commands, name)
		o.start(name)
	}
	o.initQuorum("")
	awaitCause(t, o, "clock", "the clock of node 103 is 1h0m")
	repair("c3")
	o.add("b1", 1)
	awaitCause(t, o, "clock", "the clock of broker 1 is 1h0m")
	repair("b1")
	awaitCause(t, o, "", "")
}

func TestDoctorFindsAFullDisk(t *testing.T) {
	harness.NeedMounts(t)
	t.Parallel()
	// A disk of 128 MiB is nearly full below 8 MiB. The rest has space for the reserve file, if that is not written yet.
	const leftBytes = 7 << 20
	o := &operator{site: newSite(t)}
	data := filepath.Join(o.dir, "c3")
	o.must(os.Mkdir(data, 0o700))
	o.commands = map[string][]string{"c3": {
		"unshare", "--mount", "--propagation", "private", "sh", "-c",
		`mount -t tmpfs -o size=128m,mode=700 skiff-disk "$0" && exec "$@"`, data, harness.Binary(t),
	}}
	o.initQuorum("")
	awaitCause(t, o, "", "")

	disk := fmt.Sprintf("/proc/%d/root%s", o.machines["c3"].process.PID(), data)
	var space syscall.Statfs_t
	o.must(syscall.Statfs(disk, &space))
	filler, err := os.Create(filepath.Join(disk, "filler"))
	o.must(err)
	defer filler.Close()
	o.must(syscall.Fallocate(int(filler.Fd()), 0, 0, int64(space.Bavail)*int64(os.Getpagesize())-leftBytes))
	awaitCause(t, o, "disk", "the disk of node 103 is nearly full")
	o.must(filler.Truncate(0))
	awaitCause(t, o, "", "")
}
