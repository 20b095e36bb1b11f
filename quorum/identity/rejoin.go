package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// The rejoin file exists from SetAside until the node is a member again. See docs/internals/formats/quorum-meta.md.
const (
	rejoinFile   = "rejoin"
	rejoinMagic  = "SKQJ"
	rejoinFormat = 1
	// asideLayout is the name of the subdirectory that keeps the old files, as a layout of package time.
	asideLayout = "aside-20060102T150405Z"
)

// ErrNotQuorumDirectory is returned by PlanRejoin for a directory that no quorum node has used.
var ErrNotQuorumDirectory = errors.New("not the data directory of a quorum node")

// Rejoin is the content of the rejoin file. It permits an empty node to ask for the place of its old directory.
type Rejoin struct {
	// ClusterID is the only cluster that the node may join. It is empty if the old meta file did not name one.
	ClusterID string `json:"cluster_id"`
	// Addresses of quorum nodes, in addition to the configured ones.
	Addresses []string `json:"addresses"`
	// Aside is the subdirectory with the old files. It is empty if the directory had no data.
	Aside string `json:"aside"`
	// Moving is true until all old files are in Aside.
	Moving bool `json:"moving"`
}

// RejoinPlan describes what SetAside will do. It locks the directory until it is closed.
type RejoinPlan struct {
	Rejoin
	// Files lists the names that SetAside will move.
	Files []string
	// Started is true if the rejoin file exists already. SetAside then only moves the remaining files.
	Started bool
	// Previous is when the directory was last set aside, or zero.
	Previous time.Time

	dir  string
	lock *os.File
}

// PlanRejoin inspects the directory of a stopped node, which may be damaged. It returns disk.ErrLocked if
// the node is running.
func PlanRejoin(dir string, now time.Time) (*RejoinPlan, error) {
	names, err := listNames(dir)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(names, raftstore.DirName) && !slices.Contains(names, rejoinFile) {
		if _, _, err := disk.ReadSealed(filepath.Join(dir, MetaFile), metaMagic, fileBytesMax); err != nil {
			return nil, fmt.Errorf("%s is %w: %w", dir, ErrNotQuorumDirectory, err)
		}
	}
	p := &RejoinPlan{dir: dir}
	if p.lock, err = disk.Lock(filepath.Join(dir, disk.LockFile)); err != nil {
		return nil, err
	}
	if err := p.inspect(now); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (p *RejoinPlan) inspect(now time.Time) error {
	names, err := listNames(p.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if at, err := time.Parse(asideLayout, name); err == nil {
			p.Previous = at
		}
	}
	earlier, err := loadRejoin(p.dir)
	if err != nil {
		return err
	}
	old, damage := loadMeta(p.dir) // a damaged meta file is moved too
	formatted := old != nil && old.formatted()
	hasData := formatted || damage != nil || slices.Contains(names, planFile) || slices.Contains(names, raftstore.DirName)
	switch {
	case earlier != nil && (earlier.Moving || !hasData):
		p.Rejoin, p.Started = *earlier, true
	case hasData:
		for slices.Contains(names, now.UTC().Format(asideLayout)) {
			now = now.Add(time.Second)
		}
		p.Aside, p.Moving = now.UTC().Format(asideLayout), true
	}
	if formatted && !p.Started {
		p.ClusterID = old.Plan.ClusterID
		for _, v := range old.Plan.Voters {
			p.Addresses = append(p.Addresses, v.Address)
		}
	}
	if p.Moving {
		p.Files = stateFiles(names)
	}
	return nil
}

// SetAside moves the node's files into a subdirectory and deletes nothing. Its first write is the commit point: after a
// crash, Open or another SetAside moves the rest.
func (p *RejoinPlan) SetAside() error {
	if !p.Started {
		if err := p.save(p.dir); err != nil {
			return err
		}
	}
	return p.finishMove(p.dir)
}

// Close unlocks the directory.
func (p *RejoinPlan) Close() error { return disk.Unlock(p.lock) }

// finishMove moves the remaining files. It can be repeated after a crash.
func (r *Rejoin) finishMove(dir string) error {
	if !r.Moving {
		return nil
	}
	names, err := listNames(dir)
	if err != nil {
		return err
	}
	aside := filepath.Join(dir, r.Aside)
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return fmt.Errorf("set the old files aside: %w", err)
	}
	if err := disk.SyncDir(dir); err != nil {
		return err
	}
	for _, name := range stateFiles(names) {
		if err := os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)); err != nil {
			return fmt.Errorf("set the old files aside: %w", err)
		}
	}
	if err := errors.Join(disk.SyncDir(aside), disk.SyncDir(dir)); err != nil {
		return err
	}
	r.Moving = false
	return r.save(dir)
}

// stateFiles selects the names that belong to the directory's identity. Other files, such as lost+found or
// certificates, stay in place. The meta file comes last, so that a version without rejoin refuses a partial move.
func stateFiles(names []string) []string {
	exact := []string{raftstore.DirName, HistoryDir, keyFile, planFile, supersededFile, secondQuorumFile, propertiesFile}
	var out []string
	for _, name := range names {
		if slices.Contains(exact, name) || strings.HasPrefix(name, stagedPrefix) {
			out = append(out, name)
		}
	}
	if slices.Contains(names, MetaFile) {
		out = append(out, MetaFile)
	}
	return out
}

// listNames returns the sorted names in dir.
func listNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the data directory: %w", err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

func (r *Rejoin) save(dir string) error {
	return writeJSON(filepath.Join(dir, rejoinFile), rejoinMagic, rejoinFormat, r)
}

// loadRejoin reads the rejoin file. It returns nil if the file does not exist.
func loadRejoin(dir string) (*Rejoin, error) {
	const fix = "remove the file, and repeat `skiff quorum rejoin`"
	path, r := filepath.Join(dir, rejoinFile), new(Rejoin)
	switch err := readJSON(path, rejoinMagic, r); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, fs.ErrPermission):
		return nil, exit.Refused("give the file to the user that runs the node (chown)", "%w", err)
	case err != nil:
		return nil, exit.Refused(fix, "%w", err)
	}
	if _, err := time.Parse(asideLayout, r.Aside); r.Moving && err != nil {
		return nil, exit.Refused(fix, "%s names the invalid subdirectory %q", path, r.Aside)
	}
	return r, nil
}

// resumeRejoin loads the rejoin file and completes an interrupted SetAside.
func (d *Directory) resumeRejoin() (err error) {
	if d.rejoin, err = loadRejoin(d.cfg.DataDir); err != nil || d.rejoin == nil {
		return err
	}
	return d.rejoin.finishMove(d.cfg.DataDir)
}

// dropRejoin deletes the rejoin file of a node that is a member again.
func (d *Directory) dropRejoin() error {
	if d.rejoin == nil {
		return nil
	}
	if err := disk.RemoveIfExists(filepath.Join(d.cfg.DataDir, rejoinFile)); err != nil {
		return fmt.Errorf("remove the rejoin file: %w", err)
	}
	d.rejoin = nil
	return nil
}

// Rejoin returns the permission to join that SetAside has left, or nil.
func (d *Directory) Rejoin() *Rejoin { return d.rejoin }
