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
	"github.com/skiffmq/skiff/fsm/disk"
)

// directory is one of log.dirs.
type directory struct {
	path string
	// meta says who it is; nil if that could not be read.
	meta *meta
	lock *os.File
	// fresh tells that its identity was made by this process: it holds nothing.
	fresh bool
	// failed is why it is offline since the start, nil if it is not. What fails later is known to the replica manager.
	failed error
	// intactSince is the broker epoch of its boot mark, unknownEpoch without one; markedNs is the change time of meta in that mark.
	intactSince, markedNs int64
}

// directories are all of log.dirs, in their order.
type directories struct {
	list []*directory
	// metadata is the one that has the metadata log, nil if none of them has.
	metadata *directory
	// joins is the cluster that an adoption takes them to, empty but in one. Those that are its own already do not count: an
	// adoption before was killed behind them.
	joins string
}

// openDirectories reads and locks the directories. One that cannot be read or written is offline, and the broker goes on with
// the others; one that is somebody else's is refused.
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

// logOffline names the directories that the broker starts without.
func (ds *directories) logOffline(logger hclog.Logger) {
	for _, d := range ds.list {
		if d.failed != nil {
			logger.Error("a log directory cannot be used; the broker starts without it", "directory", d.path, "error", d.failed)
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

// within tells whether a path is a directory or lies in it.
func within(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}

// diskFailed tells an error of the disk, or of rights on it, from one about what is on it.
func diskFailed(err error) bool {
	var errno syscall.Errno
	return errors.As(err, &errno) && errno != syscall.ENOENT && errno != syscall.EWOULDBLOCK
}

// check refuses directories that do not belong together, and a start with nothing to start with.
func (ds *directories) check() error {
	first := (*directory)(nil)
	byID := map[fsm.UUID]*directory{}
	for _, d := range ds.online() {
		if twin := byID[d.meta.directory]; twin != nil {
			return &RefusedError{
				Cause: fmt.Sprintf("%s and %s say both that they are directory %s: one is a copy of the other", twin.meta.path, d.meta.path, d.meta.directory),
				Fix:   "take the copy out of log.dirs",
			}
		}
		byID[d.meta.directory] = d
		switch {
		case d.meta.ClusterID == "" || d.meta.ClusterID == ds.joins:
		case first == nil:
			first = d
		case first.meta.ClusterID != d.meta.ClusterID:
			return &RefusedError{
				Cause: fmt.Sprintf("%s belongs to cluster %s, %s to cluster %s", d.meta.path, d.meta.ClusterID, first.meta.path, first.meta.ClusterID),
				Fix:   "take the directory of the other cluster out of log.dirs",
			}
		}
	}
	switch {
	case ds.metadata != nil && ds.metadata.failed != nil:
		return ds.metadata.cannotStart("it has the metadata log")
	case first == nil && len(ds.online()) == 0:
		return ds.list[0].cannotStart("there is no other")
	}
	return nil
}

// cannotStart is the end of a start for want of a directory. What an operator has to permit is refused, a read-only file system
// among it: no restart makes it writable. A disk that fails is not.
func (d *directory) cannotStart(why string) error {
	if errors.Is(d.failed, fs.ErrPermission) || errors.Is(d.failed, syscall.ENOTDIR) || errors.Is(d.failed, syscall.EROFS) {
		return d.failed
	}
	// The cause is told and not wrapped: it is a refusal, and this is none.
	return fmt.Errorf("log directory %s is offline, and %s: %w: %s", d.path, why, replica.ErrStorage, d.failed.Error())
}

// online are the directories that the broker started with.
func (ds *directories) online() []*directory {
	return slices.DeleteFunc(slices.Clone(ds.list), func(d *directory) bool { return d.failed != nil })
}

// clusterID that the directories belong to, empty for none yet.
func (ds *directories) clusterID() string {
	id := ""
	for _, d := range ds.online() {
		if its := d.meta.ClusterID; its != "" && (id == "" || id == ds.joins) {
			id = its
		}
	}
	return id
}

// pin writes the cluster id into every directory, once and for ever.
func (ds *directories) pin(clusterID string) error {
	for _, d := range ds.online() {
		if err := d.meta.pin(clusterID); err != nil {
			return err
		}
	}
	return nil
}

// consumeCleanStops reads the markers and removes them. The broker epoch that they agree on is that of a clean stop; -1 if they
// do not, or if a directory is offline: then nobody knows how the last process left it. A fresh one has nothing to leave. A
// directory whose marker cannot be removed is offline.
func (ds *directories) consumeCleanStops() (int64, error) {
	epoch, agreed := int64(-1), true
	for i, d := range slices.DeleteFunc(ds.online(), func(d *directory) bool { return d.fresh }) {
		e, err := consumeCleanStop(d.path)
		if err != nil {
			d.failed = err
		}
		agreed = agreed && (i == 0 || e == epoch)
		epoch = e
	}
	if err := ds.check(); err != nil {
		return -1, err
	}
	if !agreed || len(ds.online()) < len(ds.list) {
		return -1, nil
	}
	return epoch, nil
}

func (ds *directories) unlock() error {
	var err error
	for _, d := range ds.list {
		if d.lock != nil {
			err = errors.Join(err, d.lock.Close())
		}
	}
	return err
}

// replicaDirectories are the directories as the replica manager wants them.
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

// usable are the uuids of the directories that are online now, and of those of them that are cordoned.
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

// outages is what heartbeats say of the directories: those that are offline and that our registration still has, and all that
// are cordoned.
func (b *Broker) outages() (offline, cordoned [][]byte) {
	for _, d := range b.replicas.Directories() {
		if d.Err != nil && b.registeredWith(d.ID) {
			offline = append(offline, d.ID.Bytes())
		}
	}
	_, cordoned = b.usable()
	return offline, cordoned
}

// registeredWith tells whether the metadata has a directory in the registration of this process.
func (b *Broker) registeredWith(id fsm.UUID) bool {
	img := b.metadata.Image()
	if img == nil {
		return false
	}
	me, ok := img.Broker(b.cfg.NodeID)
	return ok && me.IncarnationID == b.incarnation && slices.Contains(me.Directories, id)
}

// metadataWatchInterval is the pause between two looks at whether the directory of the metadata log is still there.
const metadataWatchInterval = time.Second

// watchDirectories has the controller hear of each directory that fails, until ctx ends. It returns why the broker cannot go
// on: nothing is left, the metadata log is lost, or nobody could be told in time (log.dir.failure.timeout.ms). Until the
// metadata knows, partitions have a leader that does not serve.
func (b *Broker) watchDirectories(ctx context.Context) error {
	late := make(chan replica.DirectoryFailure, len(b.directories.list))
	look := time.NewTicker(metadataWatchInterval)
	defer look.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
			if err := b.metadataWatch.Check(); errors.Is(err, disk.ErrGone) {
				return fmt.Errorf("the directory of the metadata log is gone: %w: %w", replica.ErrStorage, err)
			}
		case f := <-b.replicas.Failures():
			b.warnOnError("the boot mark stays in a log directory that failed", unmarkBoot(f))
			if err := b.fatal(f); err != nil {
				return err
			}
			b.session.nudge()
			b.reports.nudge()
			timer := time.AfterFunc(b.cfg.DirectoryFailureTimeout, func() { late <- f })
			defer timer.Stop()
		case f := <-late:
			if b.registeredWith(f.ID) {
				return fmt.Errorf("the controller did not take note within %s: %w", b.cfg.DirectoryFailureTimeout, f.Err)
			}
		}
	}
}

// fatal is why the broker cannot go on without a directory, nil if it can.
func (b *Broker) fatal(f replica.DirectoryFailure) error {
	online, _ := b.usable()
	switch m := b.directories.metadata; {
	case len(online) == 0:
		return fmt.Errorf("no log directory is left: %w", f.Err)
	case m != nil && m.path == f.Path:
		return fmt.Errorf("the metadata log was in it: %w", f.Err)
	}
	return nil
}

// writeCleanStops leaves the marker in every directory that is online.
func (b *Broker) writeCleanStops(epoch int64) error {
	for _, d := range b.replicas.Directories() {
		if d.Err != nil {
			continue
		}
		if err := writeCleanStop(d.Path, epoch); err != nil {
			return err
		}
	}
	return nil
}
