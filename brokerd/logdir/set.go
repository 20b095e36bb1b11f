// Package logdir keeps the identity of a broker's log directories, and the evidence of how their last process ended.
// docs/internals/formats/broker-meta.md describes the files.
//
// A broker calls [Open] and [Set.CheckLastStop] before it opens a log. An [Adoption] changes the identity of a stopped
// broker. The package does not watch the disks: package replica reports the failures after the start.
//
// The caller must serialize [Set.Pin], [Set.MarkBoots], [Dir.RaiseLevel] and [UnmarkBoot], because a boot mark is valid
// only for one version of the meta file.
package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// MetadataName is the default subdirectory for the metadata log.
const MetadataName = "metadata"

// Dir is one entry of log.dirs.
type Dir struct {
	Path string
	// meta is the directory's identity, or nil if it could not be read.
	meta *meta
	lock *os.File
	// fresh is set if this process created the identity, so the directory holds no data.
	fresh bool
	// Failed is the error that made the directory unusable at startup. The replica manager tracks later failures.
	Failed error
	// intactSince and markedNs mirror the boot mark. intactSince is UnknownEpoch if there is no valid mark.
	intactSince, markedNs int64
}

// ID returns the directory id, or zero if the identity could not be read.
func (d *Dir) ID() fsm.UUID {
	if d.meta == nil {
		return fsm.UUID{}
	}
	return d.meta.directory
}

// Set holds all entries of log.dirs, in order.
type Set struct {
	List []*Dir
	// Metadata is the directory that contains the metadata log, or nil if the log is elsewhere.
	Metadata *Dir
	// joins is the new cluster id during an adoption. An interrupted adoption may already have written it to some
	// directories, so it does not count as a mismatch.
	joins string
}

// Open reads and locks the directories. A directory with an I/O error goes offline, and the broker starts
// without it. A directory of another broker or cluster is an error.
func Open(paths []string, metadataDir string, nodeID int32) (*Set, error) {
	ds := &Set{}
	for _, path := range paths {
		d := &Dir{Path: path}
		ds.List = append(ds.List, d)
		if within(path, metadataDir) && (ds.Metadata == nil || len(path) > len(ds.Metadata.Path)) {
			ds.Metadata = d
		}
		err := d.open(nodeID)
		if err == nil {
			continue
		}
		if !diskFailed(err) {
			return ds, err
		}
		d.Failed = err
	}
	if err := ds.check(); err != nil {
		return ds, err
	}
	return ds, nil
}

// LogOffline logs the directories that were unusable at startup.
func (ds *Set) LogOffline(logger hclog.Logger) {
	for _, d := range ds.List {
		if d.Failed != nil {
			logger.Error("log directory is unusable; starting without it", "dir", d.Path, "error", d.Failed)
		}
	}
}

func (d *Dir) open(nodeID int32) (err error) {
	if d.meta, d.fresh, err = openMeta(d.Path, nodeID); err != nil {
		return err
	}
	d.lock, err = lockDirectory(d.Path)
	return err
}

// within reports whether path is dir or lies below it.
func within(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

// diskFailed reports whether err is an I/O or permission error, rather than a problem with the directory's content.
func diskFailed(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && errno != syscall.ENOENT && errno != syscall.EWOULDBLOCK
}

// check verifies that the directories are distinct, belong to one cluster, and are sufficient to start.
func (ds *Set) check() error {
	first := (*Dir)(nil)
	byID := map[fsm.UUID]*Dir{}
	for _, d := range ds.Online() {
		if twin := byID[d.meta.directory]; twin != nil {
			return exit.Refused("remove the copy from log.dirs",
				"%s and %s have the same directory id %s: one is a copy of the other",
				twin.meta.path, d.meta.path, d.meta.directory)
		}
		byID[d.meta.directory] = d
		switch {
		case d.meta.ClusterID == "" || d.meta.ClusterID == ds.joins:
		case first == nil:
			first = d
		case first.meta.ClusterID != d.meta.ClusterID:
			return exit.Refused("remove the other cluster's directory from log.dirs",
				"%s belongs to cluster %s, %s to cluster %s", d.meta.path, d.meta.ClusterID, first.meta.path, first.meta.ClusterID)
		}
	}
	switch {
	case ds.Metadata != nil && ds.Metadata.Failed != nil:
		return ds.Metadata.cannotStart("it holds the metadata log")
	case first == nil && len(ds.Online()) == 0:
		return ds.List[0].cannotStart("no other directory is usable")
	}
	return nil
}

// cannotStart returns the error for a required directory that is unusable. Missing permissions and a read-only file
// system stay a refusal, because a restart cannot fix them. Other disk errors may be temporary. A full disk
// keeps its error too, so that the caller of brokerd.Open can wait for space.
func (d *Dir) cannotStart(why string) error {
	if errors.Is(d.Failed, fs.ErrPermission) || errors.Is(d.Failed, syscall.ENOTDIR) ||
		errors.Is(d.Failed, syscall.EROFS) || disk.IsFull(d.Failed) {
		return d.Failed
	}
	// Do not wrap d.failed: it is a refusal, which would prevent a restart.
	return fmt.Errorf("log directory %s is offline, and %s: %w: %s", d.Path, why, replica.ErrStorage, d.Failed.Error())
}

// Online returns the directories that were usable at startup.
func (ds *Set) Online() []*Dir {
	return slices.DeleteFunc(slices.Clone(ds.List), func(d *Dir) bool { return d.Failed != nil })
}

// ClusterID returns the stored cluster id, or "" if the broker has not joined a cluster yet.
func (ds *Set) ClusterID() string {
	id := ""
	for _, d := range ds.Online() {
		if its := d.meta.ClusterID; its != "" && (id == "" || id == ds.joins) {
			id = its
		}
	}
	return id
}

// Pin permanently stores the cluster id in every directory.
func (ds *Set) Pin(clusterID string) error {
	for _, d := range ds.Online() {
		if err := d.meta.pin(clusterID); err != nil {
			return err
		}
	}
	return nil
}

// RestrictFiles removes the permissions of other users, for example after a directory was copied.
func (ds *Set) RestrictFiles(metadataDir string, logger hclog.Logger) {
	for _, d := range ds.Online() {
		disk.MakePrivate(logger, d.Path, metaFile, disk.LockFile, cleanFile, bootFile, "high-watermarks",
			stray.PartitionsDir, stray.Dir, stray.AgesFile, MetadataName+"*", partlog.JournalName+"*", "*.tmp")
	}
	if _, err := os.Stat(metadataDir); err == nil {
		disk.MakePrivate(logger, metadataDir, "*.image", "*.log", knownFile, "*.tmp")
	}
}

// Unlock lets another process use the directories.
func (ds *Set) Unlock() error {
	var err error
	for _, d := range ds.List {
		if d.lock != nil {
			err = errors.Join(err, disk.Unlock(d.lock))
		}
	}
	return err
}

// lockDirectory keeps two brokers from writing to the same directory. The controller cannot prevent that: it sees the
// same directory id and treats the second process as a restart of the first.
func lockDirectory(dir string) (*os.File, error) {
	f, err := disk.Lock(filepath.Join(dir, disk.LockFile))
	if open, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, exit.Refused(disk.MakeWritableHint(), "cannot lock the data directory: %w", open)
	}
	if errors.Is(err, disk.ErrLocked) {
		return nil, exit.Refused("stop it, or set log.dirs to another directory", "another process uses %s", dir)
	}
	return f, err
}

// The log-dirs file lists the directories of the previous process (docs/internals/formats/broker-meta.md). It only
// serves to detect a directory that the operator left out.
const (
	knownFile  = "log-dirs"
	knownMagic = "SBLD"
	// knownFormat is the format version. Other versions are rejected.
	knownFormat = 1
)

// knownDirectory is an entry of the log-dirs file.
type knownDirectory struct {
	ID   string `json:"directory_id"`
	Path string `json:"path"`
}

// Remember warns about directories that were removed from log.dirs, and stores the current list. It writes
// no file for a broker that has only ever had one directory.
func (ds *Set) Remember(metadataDir string, logger hclog.Logger) error {
	path := filepath.Join(metadataDir, knownFile)
	before, err := readKnown(path)
	if err != nil {
		logger.Warn("stored list of log directories is unreadable; ignoring it", "error", err)
	}
	now := ds.knownDirectories(before)
	if gone := missing(before, now); len(gone) > 0 {
		logger.Warn("directories were removed from log.dirs; their replicas are offline",
			"directories", strings.Join(gone, ", "))
	}
	if slices.Equal(before, now) || len(before) == 0 && len(now) == 1 {
		return nil
	}
	payload, err := json.MarshalIndent(now, "", "  ")
	if err != nil {
		return fmt.Errorf("encode %s: %w", path, err)
	}
	if err := disk.WriteSealed(path, knownMagic, knownFormat, append(payload, '\n')); disk.IsFull(err) {
		logger.Warn("no space for the list of log directories; the next start writes it", "error", err)
	} else if err != nil {
		return fmt.Errorf("write the list of log directories: %w", err)
	}
	return nil
}

// knownDirectories returns the current list. An unreadable directory keeps the id that its path had before.
func (ds *Set) knownDirectories(before []knownDirectory) []knownDirectory {
	var now []knownDirectory
	for _, d := range ds.List {
		switch {
		case d.meta != nil:
			now = append(now, knownDirectory{ID: d.meta.directory.String(), Path: d.Path})
		default:
			i := slices.IndexFunc(before, func(k knownDirectory) bool { return k.Path == d.Path })
			if i >= 0 {
				now = append(now, before[i])
			}
		}
	}
	return now
}

// missing describes the directories that are in before but not in now. It compares ids, so a moved directory is not
// missing.
func missing(before, now []knownDirectory) []string {
	var gone []string
	for _, k := range before {
		if !slices.ContainsFunc(now, func(n knownDirectory) bool { return n.ID == k.ID }) {
			gone = append(gone, fmt.Sprintf("%s (%s)", k.Path, k.ID))
		}
	}
	return gone
}

// readKnown reads the list. A missing file yields an empty list.
func readKnown(path string) ([]knownDirectory, error) {
	version, payload, err := disk.ReadSealed(path, knownMagic, metaBytesMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", path, err)
	case version != knownFormat:
		return nil, fmt.Errorf("read %s: unsupported format %d, expected %d", path, version, knownFormat)
	}
	var known []knownDirectory
	if err := json.Unmarshal(payload, &known); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return known, nil
}
