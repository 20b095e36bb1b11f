package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// diskBytes is the size of a broker's own file system. Its file is sparse.
	diskBytes = 16 << 30
	// sectorBytes is the unit of /sys/dev/block/*/stat on every device.
	sectorBytes = 512
)

// disks holds the directories of a run. The brokers with the same number in all systems share a directory.
type disks struct {
	work    string
	brokers [replicas]string
	// probed is true if the suite needs the speed of the disks.
	probed  bool
	mounted []string
}

// makeDisks creates the directories under parent. With own, it mounts an XFS on each, if it can.
func makeDisks(parent string, own bool, log io.Writer) (*disks, error) {
	parent, err := filepath.Abs(parent)
	if err != nil {
		return nil, err
	}
	d := &disks{probed: own}
	if d.work, err = os.MkdirTemp(parent, "load"); err != nil {
		return nil, err
	}
	if _, err := exec.LookPath("mkfs.xfs"); own && (err != nil || os.Geteuid() != 0) {
		fmt.Fprintln(log, "the brokers share one file system, and disk writes are not counted; run as root, with mkfs.xfs, to give each its own")
		own = false
	}
	for i := range d.brokers {
		d.brokers[i] = filepath.Join(d.work, fmt.Sprint("disk", i+1))
		if err = os.Mkdir(d.brokers[i], 0o700); err == nil && own {
			err = d.mount(d.brokers[i])
		}
		if err != nil {
			return nil, errors.Join(err, d.remove())
		}
	}
	return d, nil
}

// mount mounts a new XFS on a loop device with direct I/O.
// Like a real disk, the device then has no page cache of its own.
func (d *disks) mount(dir string) error {
	image := dir + ".xfs"
	for _, step := range [][]string{
		{"truncate", "-s", strconv.FormatInt(diskBytes, 10), image},
		{"mkfs.xfs", "-q", "-s", "size=4096", image}, {"mount", "-o", "loop", image, dir},
	} {
		if err := execute(step...); err != nil {
			return err
		}
	}
	d.mounted = append(d.mounted, dir)
	device, err := exec.Command("findmnt", "--noheadings", "--output", "SOURCE", dir).Output()
	if err != nil {
		return fmt.Errorf("find the device of %s: %w", dir, err)
	}
	return execute("losetup", "--direct-io=on", strings.TrimSpace(string(device)))
}

func execute(command ...string) error {
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, out)
	}
	return nil
}

func (d *disks) remove() error {
	if len(d.mounted) > 0 {
		if err := execute(append([]string{"umount", "--lazy"}, d.mounted...)...); err != nil {
			return err
		}
	}
	return os.RemoveAll(d.work)
}

// sync writes the dirty pages of the brokers' file systems.
func (d *disks) sync() error {
	return execute(append([]string{"sync", "--file-system"}, d.brokers[:]...)...)
}

// writes counts what block devices have written.
type writes struct{ requests, bytes int64 }

// written returns the sum of the brokers' own disks. A flush without data counts as a request.
func (d *disks) written() (sum writes, _ error) {
	for _, dir := range d.mounted {
		var stat syscall.Stat_t
		if err := syscall.Stat(dir, &stat); err != nil {
			return sum, fmt.Errorf("stat %s: %w", dir, err)
		}
		device := uint64(stat.Dev) //nolint:unconvert // the type differs between platforms
		text, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(device), unix.Minor(device)))
		if err != nil {
			return sum, err
		}
		var other, requests, sectors int64
		if _, err := fmt.Sscan(string(text), &other, &other, &other, &other, &requests, &other, &sectors); err != nil {
			return sum, fmt.Errorf("read the statistics of the disk of %s: %w", dir, err)
		}
		sum.requests, sum.bytes = sum.requests+requests, sum.bytes+sectors*sectorBytes
	}
	return sum, nil
}

// probe describes the machine.
func (d *disks) probe() (machine, error) {
	const syncs, copyBytes = 200, 256 << 20
	m := machine{Cores: runtime.NumCPU()}
	if !d.probed {
		return m, nil
	}
	times, err := appendSynced(d.brokers[0], syncs, make([]byte, recordBytes))
	if err != nil {
		return m, err
	}
	m.SyncMs = milliseconds(slices.Sorted(slices.Values(times))[syncs/2])
	data, began := make([]byte, copyBytes/16), time.Now()
	_, err = inParallel(replicas, func(i int) (totals, error) {
		_, err := appendSynced(d.brokers[i], 16, data)
		return totals{}, err
	})
	m.DiskMBPerSecond = copyBytes / 1e6 / time.Since(began).Seconds()
	return m, err
}

// appendSynced appends data n times to a temporary file, and returns the time of each append with its sync.
func appendSynced(dir string, n int, data []byte) (times []time.Duration, _ error) {
	file, err := os.OpenFile(filepath.Join(dir, "probe"), os.O_WRONLY|os.O_CREATE|syscall.O_DSYNC, 0o600)
	if err != nil {
		return nil, err
	}
	for range n {
		began := time.Now()
		if _, err = file.Write(data); err != nil {
			break
		}
		times = append(times, time.Since(began))
	}
	return times, errors.Join(err, file.Close(), os.Remove(file.Name()))
}
