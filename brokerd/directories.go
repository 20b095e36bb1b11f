package brokerd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// directory is one entry of log.dirs.
type directory struct {
	path string
	// meta is the directory's identity, or nil if it could not be read.
	meta *meta
	lock *os.File
	// fresh is set if this process created the identity, so the directory holds no data.
	fresh bool
	// failed is the error that made the directory unusable at startup. The replica manager tracks later failures.
	failed error
	// intactSince and markedNs mirror the boot mark. intactSince is unknownEpoch if there is no valid mark.
	intactSince, markedNs int64
}

// directories holds all entries of log.dirs, in order.
type directories struct {
	list []*directory
	// metadata is the directory that contains the metadata log, or nil if the log is elsewhere.
	metadata *directory
	// joins is the new cluster id during an adoption. An interrupted adoption may already have written it to some
	// directories, so it does not count as a mismatch.
	joins string
}

// openDirectories reads and locks the directories. A directory with an I/O error goes offline, and the broker starts
// without it. A directory of another broker or cluster is an error.
func openDirectories(paths []string, metadataDir string, nodeID int32) (*directories, error) {
	ds := &directories{}
	for _, path := range paths {
		d := &directory{path: path}
		ds.list = append(ds.list, d)
		if within(path, metadataDir) && (ds.metadata == nil || len(path) > len(ds.metadata.path)) {
			ds.metadata = d
		}
		err := d.open(nodeID)
		if err == nil {
			continue
		}
		if !diskFailed(err) {
			return ds, err
		}
		d.failed = err
	}
	if err := ds.check(); err != nil {
		return ds, err
	}
	return ds, nil
}

// logOffline logs the directories that were unusable at startup.
func (ds *directories) logOffline(logger hclog.Logger) {
	for _, d := range ds.list {
		if d.failed != nil {
			logger.Error("log directory is unusable; starting without it", "dir", d.path, "error", d.failed)
		}
	}
}

func (d *directory) open(nodeID int32) (err error) {
	if d.meta, d.fresh, err = openMeta(d.path, nodeID); err != nil {
		return err
	}
	d.lock, err = lockDirectory(d.path)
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
func (ds *directories) check() error {
	first := (*directory)(nil)
	byID := map[fsm.UUID]*directory{}
	for _, d := range ds.online() {
		if twin := byID[d.meta.directory]; twin != nil {
			return exit.Refused("remove the copy from log.dirs",
				"%s and %s have the same directory id %s: one is a copy of the other", twin.meta.path, d.meta.path, d.meta.directory)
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
	case ds.metadata != nil && ds.metadata.failed != nil:
		return ds.metadata.cannotStart("it holds the metadata log")
	case first == nil && len(ds.online()) == 0:
		return ds.list[0].cannotStart("no other directory is usable")
	}
	return nil
}

// cannotStart returns the error for a required directory that is unusable. Missing permissions and a read-only file
// system stay a refusal, because a restart cannot fix them. Other disk errors may be temporary. A full disk
// keeps its error too, so that the caller of Open can wait for space.
func (d *directory) cannotStart(why string) error {
	if errors.Is(d.failed, fs.ErrPermission) || errors.Is(d.failed, syscall.ENOTDIR) || errors.Is(d.failed, syscall.EROFS) || disk.IsFull(d.failed) {
		return d.failed
	}
	// Do not wrap d.failed: it is a refusal, which would prevent a restart.
	return fmt.Errorf("log directory %s is offline, and %s: %w: %s", d.path, why, replica.ErrStorage, d.failed.Error())
}

// online returns the directories that were usable at startup.
func (ds *directories) online() []*directory {
	return slices.DeleteFunc(slices.Clone(ds.list), func(d *directory) bool { return d.failed != nil })
}

// clusterID returns the stored cluster id, or "" if the broker has not joined a cluster yet.
func (ds *directories) clusterID() string {
	id := ""
	for _, d := range ds.online() {
		if its := d.meta.ClusterID; its != "" && (id == "" || id == ds.joins) {
			id = its
		}
	}
	return id
}

// pin permanently stores the cluster id in every directory.
func (ds *directories) pin(clusterID string) error {
	for _, d := range ds.online() {
		if err := d.meta.pin(clusterID); err != nil {
			return err
		}
	}
	return nil
}

func (ds *directories) unlock() error {
	var err error
	for _, d := range ds.list {
		if d.lock != nil {
			err = errors.Join(err, disk.Unlock(d.lock))
		}
	}
	return err
}

func (b *Broker) replicaDirectories() []replica.Directory {
	list := make([]replica.Directory, 0, len(b.directories.list))
	for _, d := range b.directories.list {
		r := replica.Directory{Path: d.path, Cordoned: slices.Contains(b.cfg.Cordoned, d.path), Failed: d.failed}
		if d.meta != nil {
			r.ID = d.meta.directory
		}
		list = append(list, r)
	}
	return list
}

// usable returns the ids of the directories that are online now, and the cordoned subset.
func (b *Broker) usable() (online, cordoned [][]byte) {
	for _, d := range b.replicas.Directories() {
		if d.Err != nil {
			continue
		}
		online = append(online, d.ID.Bytes())
		if d.Cordoned {
			cordoned = append(cordoned, d.ID.Bytes())
		}
	}
	return online, cordoned
}

// outages returns the directory ids for a heartbeat: the offline ones that are still registered, and the cordoned ones.
func (b *Broker) outages() (offline, cordoned [][]byte) {
	for _, d := range b.replicas.Directories() {
		if d.Err != nil && b.registeredWith(d.ID) {
			offline = append(offline, d.ID.Bytes())
		}
	}
	_, cordoned = b.usable()
	return offline, cordoned
}

// registeredWith reports whether the registration of this process lists a directory.
func (b *Broker) registeredWith(id fsm.UUID) bool {
	img := b.metadata.Image()
	if img == nil {
		return false
	}
	me, ok := img.Broker(b.cfg.NodeID)
	return ok && me.IncarnationID == b.incarnation && slices.Contains(me.Directories, id)
}

// metadataWatchInterval is how often the broker checks that its metadata directory still exists.
const metadataWatchInterval = time.Second

// watchDirectories reports failed directories to the controller until ctx is done. It returns an error, which stops the
// broker, if the last directory or the metadata log fails.
//
// It also does so if the controller does not record a failure within log.dir.failure.timeout.ms. The affected
// partitions would otherwise keep a leader that cannot serve them.
func (b *Broker) watchDirectories(ctx context.Context) error {
	late := make(chan replica.DirectoryFailure, len(b.directories.list))
	ticker := time.NewTicker(metadataWatchInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
			if err := b.metadataWatch.Check(); errors.Is(err, disk.ErrGone) {
				return fmt.Errorf("the directory of the metadata log is gone: %w: %w", replica.ErrStorage, err)
			}
		case f := <-b.replicas.Failures():
			b.warnOnError("cannot remove the boot mark of a failed log directory", b.changeIdentity(func() error { return unmarkBoot(f) }))
			if err := b.fatal(f); err != nil {
				return err
			}
			b.session.nudge()
			b.reports.nudge()
			timer := time.AfterFunc(b.cfg.DirectoryFailureTimeout, func() { late <- f })
			defer timer.Stop()
		case f := <-late:
			if b.registeredWith(f.ID) {
				return fmt.Errorf("could not report a failed log directory to the controller within %s: %w", b.cfg.DirectoryFailureTimeout, f.Err)
			}
		}
	}
}

// fatal returns an error if the broker cannot continue without the failed directory.
func (b *Broker) fatal(f replica.DirectoryFailure) error {
	online, _ := b.usable()
	switch m := b.directories.metadata; {
	case len(online) == 0:
		return fmt.Errorf("no log directory is left: %w", f.Err)
	case m != nil && m.path == f.Path:
		return fmt.Errorf("the directory with the metadata log failed: %w", f.Err)
	}
	return nil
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
