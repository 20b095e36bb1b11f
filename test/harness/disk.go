package harness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/internal/disk"
)

// The file systems of a Disk.
const (
	Ext4 = "ext4"
	XFS  = "xfs" // needs at least 300 MiB
)

// Linux ioctls, from linux/fs.h and linux/ext4.h. XFS has the same number and flag for a shutdown.
const (
	ioctlFreeze        = 0xc0045877 // FIFREEZE
	ioctlThaw          = 0xc0045878 // FITHAW
	ioctlShutdown      = 0x8004587d // EXT4_IOC_SHUTDOWN
	shutdownNoLogFlush = 2
)

const (
	// imageSuffix follows the mount point in the name of a disk's image.
	imageSuffix = ".disk"
	// fillerFile takes up the free space of a disk.
	fillerFile = "filler"
)

// Disk is a real file system on a loop device (docs/internals/design/tools.md#real-faults). Use it from one goroutine
// at a time.
type Disk struct {
	path       string
	fileSystem string
}

// DisksPossible returns an error if this process cannot mount a Disk with that file system.
func DisksPossible(fileSystem string) error {
	if os.Geteuid() != 0 {
		return errors.New("only root can mount disks")
	}
	if _, err := exec.LookPath("mkfs." + fileSystem); err != nil {
		return fmt.Errorf("disks need e2fsprogs and xfsprogs: %w", err)
	}
	return errors.Join(runIn("", "losetup", "--find"), runIn("", "unshare", "--mount", "true"))
}

// NeedDisks skips the test if it cannot mount a Disk. For root with SKIFF_CI=1 it fails the test instead.
func NeedDisks(t testing.TB, fileSystem string) {
	t.Helper()
	SkipIfShort(t)
	err := DisksPossible(fileSystem)
	if err == nil {
		return
	}
	if os.Getenv("SKIFF_CI") == "1" && os.Geteuid() == 0 {
		t.Fatal(err)
	}
	t.Skip(err)
}

// MountDisks gives each node an empty disk, at dir/NODE, until the test ends. Call it before the nodes start. If the
// test fails, the files are kept.
func MountDisks(t testing.TB, dir, fileSystem string, bytes int64, nodes ...string) map[string]*Disk {
	t.Helper()
	startJanitor(t, dir)
	disks := map[string]*Disk{}
	for _, name := range nodes {
		d := &Disk{path: filepath.Join(dir, name), fileSystem: fileSystem}
		if err := errors.Join(d.format(bytes), d.mount()); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := d.remove(t.Failed() || os.Getenv("SKIFF_KEEP") == "1"); err != nil {
				t.Error(err)
			}
		})
		disks[name] = d
	}
	return disks
}

// Path returns the mount point.
func (d *Disk) Path() string { return d.path }

func (d *Disk) image() string { return d.path + imageSuffix }

func (d *Disk) format(bytes int64) error {
	if err := errors.Join(os.WriteFile(d.image(), nil, 0o600), os.Truncate(d.image(), bytes)); err != nil {
		return err
	}
	if d.fileSystem == XFS {
		return runIn("", "mkfs.xfs", "-q", d.image())
	}
	// No blocks are reserved for root, because the nodes run as root. The image is already zero.
	return runIn("", "mkfs.ext4", "-q", "-b", "4096", "-m", "0",
		"-e", "remount-ro", "-E", "lazy_journal_init=1", d.image())
}

// mount attaches a loop device, which the kernel releases with the last mount.
func (d *Disk) mount() error {
	if err := os.Mkdir(d.path, 0o755); err != nil {
		return err
	}
	options := "loop,noinit_itable"
	if d.fileSystem == XFS {
		options = "loop,nouuid" // the original of a copied image may still be mounted
	}
	return runIn("", "mount", "-t", d.fileSystem, "-o", options, d.image(), d.path)
}

// unmount also removes the mount point. That detaches the copies of the mount in other mount namespaces, such as those
// that `ip netns exec` makes.
func (d *Disk) unmount() error {
	if err := runIn("", "umount", "--lazy", d.path); err != nil {
		return err
	}
	return os.Remove(d.path)
}

// remove takes the disk away. With keep, a copy of its files takes its place.
func (d *Disk) remove(keep bool) error {
	err := d.Thaw()
	if !keep {
		return errors.Join(err, d.unmount(), os.Remove(d.image()))
	}
	kept := d.path + ".kept"
	return errors.Join(err, d.Free(), runIn("", "cp", "-a", d.path, kept),
		d.unmount(), os.Remove(d.image()), os.Rename(kept, d.path))
}

// open opens the mount point. It fails if nothing is mounted there, because a fault would then hit the machine's own
// file system.
func (d *Disk) open() (root *os.File, device uint64, err error) {
	if root, err = os.Open(d.path); err != nil {
		return nil, 0, err
	}
	var own, parent unix.Stat_t
	err = errors.Join(unix.Fstat(int(root.Fd()), &own), unix.Stat(filepath.Dir(d.path), &parent))
	if err == nil && own.Dev == parent.Dev {
		err = fmt.Errorf("%s is not a mount point", d.path)
	}
	if err != nil {
		return nil, 0, errors.Join(err, root.Close())
	}
	return root, uint64(own.Dev), nil //nolint:unconvert // the type differs between systems
}

func (d *Disk) ioctl(what string, request uint, argument int) error {
	root, _, err := d.open()
	if err != nil {
		return err
	}
	defer root.Close()
	if err := unix.IoctlSetPointerInt(int(root.Fd()), request, argument); err != nil {
		return fmt.Errorf("%s %s: %w", what, d.path, err)
	}
	return nil
}

// Sync makes everything on the disk durable.
func (d *Disk) Sync() error { return runIn("", "sync", "--file-system", d.path) }

// Fail stops the file system at once. What was not synced is lost, and all later calls fail with EIO until Reboot.
func (d *Disk) Fail() error { return d.ioctl("shut down", ioctlShutdown, shutdownNoLogFlush) }

// MakeReadOnly makes ext4 detect an error. It then refuses writes with EROFS until Reboot.
func (d *Disk) MakeReadOnly() error {
	root, device, err := d.open()
	if err != nil {
		return err
	}
	defer root.Close()
	target, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join("/sys/fs/ext4", filepath.Base(target), "trigger_fs_error"), []byte("test"), 0)
}

// Reboot mounts what has reached the device, as a machine does after a power cut. The node must not be running.
//
// It mounts a copy of the image, because the old file system may live on in another mount namespace.
func (d *Disk) Reboot() error {
	next := d.image() + ".next"
	if err := d.unmount(); err != nil {
		return err
	}
	if err := runIn("", "cp", "--sparse=always", d.image(), next); err != nil {
		return err
	}
	if err := errors.Join(os.Rename(next, d.image()), d.mount()); err != nil {
		return err
	}
	return d.ageBootMark()
}

// ageBootMark gives a broker's boot mark another boot id, because the id of this machine has not changed. It overwrites
// the file in place, which also works on a full disk.
func (d *Disk) ageBootMark() error {
	const magic = "SBBT"
	path := filepath.Join(d.path, "boot")
	version, payload, err := disk.ReadSealed(path, magic, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	sealed, err := disk.Seal(magic, version,
		regexp.MustCompile(`"boot_id":"\w`).ReplaceAll(payload, []byte(`"boot_id":"x`)))
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(sealed)
	return errors.Join(err, f.Close())
}

// Freeze blocks all writes until Thaw, like a disk that hangs. A process that waits for the disk cannot be killed.
func (d *Disk) Freeze() error { return d.ioctl("freeze", ioctlFreeze, 0) }

// Thaw undoes Freeze. It does nothing if the disk is not frozen.
func (d *Disk) Thaw() error {
	if err := d.ioctl("thaw", ioctlThaw, 0); !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.EIO) {
		return err
	}
	return nil
}

// Fill takes up all free space until Free.
func (d *Disk) Fill() error {
	path := filepath.Join(d.path, fillerFile)
	var space unix.Statfs_t
	if err := unix.Statfs(d.path, &space); err != nil {
		return err
	}
	// Allocating is faster than writing. The node goes on writing meanwhile, so leave a margin.
	const marginBytes = 8 << 20
	if bytes := int64(space.Bavail)*int64(space.Bsize) - marginBytes; bytes > 0 { //nolint:unconvert // the type differs between systems
		if err := runIn("", "fallocate", "--length", fmt.Sprint(bytes), path); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	for size := 1 << 20; size > 0; { // ever smaller pieces, until not one byte fits
		if _, err := f.Write(make([]byte, size)); errors.Is(err, syscall.ENOSPC) {
			size /= 16
		} else if err != nil {
			return err
		}
	}
	return nil
}

// UseUpInodes creates empty files until no inode is left.
func (d *Disk) UseUpInodes() error {
	root, _, err := d.open()
	if err != nil {
		return err
	}
	defer root.Close()
	dir := filepath.Join(d.path, fillerFile)
	err = os.MkdirAll(dir, 0o700)
	for err == nil {
		var f *os.File
		if f, err = os.CreateTemp(dir, ""); err == nil {
			err = f.Close()
		}
	}
	if errors.Is(err, syscall.ENOSPC) {
		return nil
	}
	return err
}

// Free undoes Fill and UseUpInodes.
// It syncs the directory, because otherwise the next Fail could bring the filler back.
func (d *Disk) Free() error {
	if err := d.removeFile(fillerFile); err != nil {
		return err
	}
	return disk.SyncDir(d.path)
}

// removeFile removes a file or a directory if it exists.
func (d *Disk) removeFile(name string) error {
	path := filepath.Join(d.path, name)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return os.RemoveAll(path)
}
