package brokerd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/logdir"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
)

func (b *Broker) replicaDirectories() []replica.Directory {
	list := make([]replica.Directory, 0, len(b.directories.List))
	for _, d := range b.directories.List {
		cordoned := slices.Contains(b.cfg.Cordoned, d.Path)
		list = append(list, replica.Directory{ID: d.ID(), Path: d.Path, Cordoned: cordoned, Failed: d.Failed})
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
	late := make(chan replica.DirectoryFailure, len(b.directories.List))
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
			b.warnOnError("cannot remove the boot mark of a failed log directory", b.changeIdentity(func() error { return logdir.UnmarkBoot(f.Path) }))
			if err := b.fatal(f); err != nil {
				return err
			}
			b.session.nudge()
			b.reports.nudge()
			timer := time.AfterFunc(b.cfg.DirectoryFailureTimeout, func() { late <- f })
			defer timer.Stop()
		case f := <-late:
			if b.registeredWith(f.ID) {
				return fmt.Errorf("could not report a failed log directory to the controller within %s: %w",
					b.cfg.DirectoryFailureTimeout, f.Err)
			}
		}
	}
}

// fatal returns an error if the broker cannot continue without the failed directory.
func (b *Broker) fatal(f replica.DirectoryFailure) error {
	online, _ := b.usable()
	switch m := b.directories.Metadata; {
	case len(online) == 0:
		return fmt.Errorf("no log directory is left: %w", f.Err)
	case m != nil && m.Path == f.Path:
		return fmt.Errorf("the directory with the metadata log failed: %w", f.Err)
	}
	return nil
}

// storeLevel writes the cluster's level of skiff.version into the meta file of every online directory. An older build
// then refuses the directories before it opens a log. It runs on the metadata follower's goroutine.
//
// A failure is only logged, and the next start tries again. The controller refuses to register an older build anyway.
func (b *Broker) storeLevel(level int32) {
	if level <= max(fsm.FirstLevel, b.storedLevel) {
		return
	}
	b.storedLevel = level
	b.warnOnError("failed to store the feature level", b.changeIdentity(func() (err error) {
		online := map[string]bool{}
		for _, d := range b.replicas.Directories() {
			online[d.Path] = d.Err == nil
		}
		for _, d := range b.directories.Online() {
			if online[d.Path] {
				err = errors.Join(err, d.RaiseLevel(level, b.cfg.BootID))
			}
		}
		return err
	}))
}

// changeIdentity runs do while no other goroutine writes a meta file or a boot mark.
func (b *Broker) changeIdentity(do func() error) error {
	b.identityWriter <- struct{}{}
	defer func() { <-b.identityWriter }()
	return do()
}

// writeCleanStops writes the clean-stop marker to every online directory. Without a marker the next start still
// finds the boot mark, so a full disk is not an error.
func (b *Broker) writeCleanStops(epoch int64) error {
	for _, d := range b.replicas.Directories() {
		if d.Err != nil {
			continue
		}
		// A log without records has only its directory, and closing it syncs nothing.
		if err := disk.SyncDir(filepath.Join(d.Path, stray.PartitionsDir)); err != nil {
			return fmt.Errorf("write the clean stop marker: %w", err)
		}
		if err := logdir.WriteCleanStop(d.Path, epoch); disk.IsFull(err) {
			b.logger.Warn("no space for the clean stop marker; a reboot will be treated as a power failure", "dir", d.Path)
		} else if err != nil {
			return err
		}
	}
	return nil
}
