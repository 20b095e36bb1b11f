package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"
)

// otherUsers is the mask of the group and world permission bits.
const otherUsers fs.FileMode = 0o077

// SetPrivateUmask makes all files that the process creates from now on private, including files created by libraries.
// The metadata contains SCRAM keys, and partitions contain user data.
func SetPrivateUmask() { unix.Umask(int(otherUsers)) }

// MakeWritableHint returns the next step for an unwritable data directory. It names the uid, because in a container it
// differs from the operator's.
func MakeWritableHint() string {
	return fmt.Sprintf("make the data directory writable for uid %[1]d: run `chown -R %[1]d DIR`, and mount it read-write",
		os.Geteuid())
}

// MakePrivate calls restrictTree and logs the result. A failure is only a warning, because the volume may belong to
// another user.
func MakePrivate(logger hclog.Logger, dir string, patterns ...string) {
	changed, err := restrictTree(dir, patterns...)
	if changed > 0 {
		logger.Info("files were readable by other users; made them private", "dir", dir, "changed", changed)
	}
	if err != nil {
		logger.Warn("cannot make files private",
			"dir", dir, "error", err, "fix", "change the owner of the directory, or run chmod -R go-rwx as its owner")
	}
}

// restrictTree recursively removes group and world permissions from the entries of dir that match a [path.Match]
// pattern. It changes dir itself only if all entries match, because another program may be using the others. It
// continues after errors, and returns the number of changed entries and the first error.
//
// Subdirectories that are already private are skipped, so a second call is cheap.
func restrictTree(dir string, patterns ...string) (changed int, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	p, shared := walker{root: root}, false
	entries, err := fs.ReadDir(root.FS(), ".")
	p.recordError(err)
	for _, e := range entries {
		matches := func(pattern string) bool { ok, err := path.Match(pattern, e.Name()); return ok && err == nil }
		switch {
		case slices.ContainsFunc(patterns, matches):
			p.visit(e.Name())
		case e.Name() != "lost+found": // belongs to the file system
			shared = true
		}
	}
	if !shared {
		p.restrict(".")
	}
	if p.err != nil {
		return p.changed, fmt.Errorf("restrict %s: %w", dir, p.err)
	}
	return p.changed, nil
}

// walker holds the state of one restrictTree call. os.Root confines it to the directory, even if an entry is replaced
// by a symbolic link during the walk.
type walker struct {
	root    *os.Root
	changed int
	err     error // first error
}

func (p *walker) recordError(err error) {
	if p.err == nil && err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.err = err
	}
}

// visit changes a directory after its contents. If the process crashes halfway, the directory is not yet private, so
// the next start visits it again.
func (p *walker) visit(name string) {
	info, err := p.root.Lstat(name)
	if err != nil {
		p.recordError(err)
		return
	}
	if info.Mode()&otherUsers == 0 || info.Mode()&fs.ModeSymlink != 0 {
		return
	}
	if info.IsDir() {
		children, err := fs.ReadDir(p.root.FS(), name)
		p.recordError(err)
		for _, c := range children {
			p.visit(path.Join(name, c.Name()))
		}
	}
	p.restrict(name)
}

// restrict removes group and world permissions from one file or directory.
func (p *walker) restrict(name string) {
	info, err := p.root.Stat(name)
	if err == nil && info.Mode()&otherUsers != 0 {
		if err = p.root.Chmod(name, info.Mode()&^otherUsers); err == nil {
			p.changed++
		}
	}
	p.recordError(err)
}
