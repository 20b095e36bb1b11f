package logdir

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/metadata"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// AdoptConfig configures `skiff broker adopt`, which attaches a stopped broker to a different quorum.
type AdoptConfig struct {
	// Dirs are all of the broker's log directories, at least one.
	Dirs []string
	// MetadataDir holds the metadata log. The default is "metadata" in Dirs[0].
	MetadataDir string
	// Theirs is the quorum's current metadata.
	Theirs *fsm.Image
	// ClusterID confirms a move to a different cluster. It must then equal the quorum's cluster id.
	ClusterID string
	Logger    hclog.Logger
}

// Adoption lists the changes that let a stopped broker follow a quorum whose lineage does not descend from the
// broker's. It never deletes a log.
type Adoption struct {
	// NodeID is the broker id.
	NodeID int32
	// Ours is the broker's own metadata, or nil if that is missing or unreadable.
	Ours *fsm.Image
	// OldClusterID is the cluster id stored in the directories, if any.
	OldClusterID string
	// NotNeeded, if not empty, explains why no adoption is necessary.
	NotNeeded string
	// Kept lists the replicas that stay in place. Their partitions have no leader yet and will elect the longest log.
	Kept []fsm.PartitionID
	// Put lists the replicas that move to stray/.
	Put []PutReplica
	// Aside is the new path of the old metadata log. It is empty if there is no metadata log.
	Aside string

	cfg  AdoptConfig
	dirs *Set
}

// PutReplica is a replica that becomes a stray.
type PutReplica struct {
	ID fsm.PartitionID
	// Topic describes the replica's topic, as far as it is known.
	Topic stray.Topic
	// Why is the reason, worded for the operator.
	Why string

	strays *stray.Store
}

// PlanAdoption computes an adoption without changing anything. The directories stay locked until Close. It returns a
// refusal (exit.CodeRefused) if the adoption is not allowed.
func PlanAdoption(cfg AdoptConfig) (_ *Adoption, err error) {
	if cfg.MetadataDir == "" {
		cfg.MetadataDir = filepath.Join(cfg.Dirs[0], MetadataName)
	}
	a := &Adoption{cfg: cfg}
	if a.dirs, err = existingDirectories(cfg.Dirs, cfg.Theirs.ClusterID()); err == nil {
		a.NodeID, a.OldClusterID = a.dirs.List[0].meta.NodeID, a.dirs.ClusterID()
		err = a.plan()
	}
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// existingDirectories reads and locks a broker's directories, all of which must exist. joins is the id of the adopting
// cluster.
func existingDirectories(paths []string, joins string) (*Set, error) {
	ds := &Set{joins: joins}
	for _, path := range paths {
		m, err := readMeta(path)
		if err != nil {
			return ds, err
		}
		d := &Dir{Path: path, meta: m}
		ds.List = append(ds.List, d)
		if err := m.checkNode(ds.List[0].meta.NodeID); err != nil {
			return ds, err
		}
		if d.lock, err = lockDirectory(path); err != nil {
			return ds, err
		}
	}
	return ds, ds.check()
}

// Close unlocks the directories.
func (a *Adoption) Close() error { return a.dirs.Unlock() }

func (a *Adoption) plan() error {
	if err := a.checkCluster(); err != nil {
		return err
	}
	if err := a.checkComplete(); err != nil {
		return err
	}
	found, err := a.readOurs()
	if err != nil {
		return err
	}
	if a.NotNeeded = a.notNeeded(found); a.NotNeeded != "" {
		return nil
	}
	if found {
		a.Aside = fmt.Sprintf("%s%s%s", a.cfg.MetadataDir, asideMark, time.Now().UTC().Format("20060102T150405.000Z"))
	}
	for _, d := range a.dirs.List {
		if err := a.planDirectory(d); err != nil {
			return err
		}
	}
	return nil
}

// asideMark is part of the name of an old metadata log, for example metadata.aside-20300101T120000.000Z.
const asideMark = ".aside-"

// PreviousMetadata returns the metadata from before the last adoption, or nil if it cannot be read. It serves only as a
// hint about topic names and replica assignments.
func PreviousMetadata(metadataDir string) *fsm.Image {
	left, err := filepath.Glob(metadataDir + asideMark + "*")
	if err != nil || len(left) == 0 {
		return nil
	}
	img, _, err := metadata.ReadImage(slices.Max(left))
	if err != nil {
		return nil
	}
	return img
}

// planDirectory decides for each replica in a directory whether it stays or becomes a stray.
func (a *Adoption) planDirectory(d *Dir) error {
	theirs := a.cfg.Theirs
	strays, err := stray.Open(d.Path, a.cfg.Logger)
	if err != nil {
		return err
	}
	ids, err := strays.Partitions()
	if err != nil {
		return err
	}
	for _, id := range ids {
		why := strayReason(theirs, id, a.NodeID)
		if why == "" {
			a.Kept = append(a.Kept, id)
			continue
		}
		topic := stray.TopicOf(a.Ours, id)
		if topic.Name == "" {
			topic = stray.TopicOf(theirs, id)
		}
		a.Put = append(a.Put, PutReplica{ID: id, Topic: topic, Why: why, strays: strays})
	}
	return nil
}

// checkCluster allows a change of cluster only if the operator gave the new cluster id.
func (a *Adoption) checkCluster() error {
	theirs := a.cfg.Theirs.ClusterID()
	switch {
	case a.cfg.ClusterID != "" && a.cfg.ClusterID != theirs:
		return exit.Refused("correct --cluster-id or --controllers", "the quorum is cluster %s, not %s",
			theirs, a.cfg.ClusterID)
	case a.OldClusterID == "" || a.OldClusterID == theirs || a.cfg.ClusterID == theirs:
		return nil
	}
	return exit.Refused("check --controllers; to move this broker to that cluster, add --cluster-id "+theirs,
		"%s belongs to cluster %s, the quorum is cluster %s", a.dirs.List[0].Path, a.OldClusterID, theirs)
}

// checkComplete fails if one of the broker's directories was not given, because its diverged replicas would stay in
// place.
func (a *Adoption) checkComplete() error {
	known, err := readKnown(filepath.Join(a.cfg.MetadataDir, knownFile))
	if err != nil {
		return nil // the list is only a hint
	}
	var named []knownDirectory
	for _, d := range a.dirs.List {
		named = append(named, knownDirectory{ID: d.meta.DirectoryID})
	}
	if left := missing(known, named); len(left) > 0 {
		return &exit.Error{
			Code: exit.CodeRefused, Cause: "the broker has other log directories: " + strings.Join(left, ", "),
			Fix: "pass each with --data-dir; if one is lost, first remove it from log.dirs and start the broker once",
		}
	}
	return nil
}

// readOurs loads the broker's own metadata if it is readable, and reports whether a metadata log exists.
func (a *Adoption) readOurs() (found bool, err error) {
	entries, err := os.ReadDir(a.cfg.MetadataDir)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == knownFile })
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read the metadata log directory: %w", err)
	}
	img, _, err := metadata.ReadImage(a.cfg.MetadataDir)
	if errors.Is(err, metadata.ErrUnsupportedVersion) {
		return false, exit.Refused("use the newer version", "%v", err)
	}
	a.Ours = img // may be nil, which only leaves the strays without topic names
	return true, nil
}

// notNeeded explains why the broker can follow the quorum without an adoption. It returns "" if it cannot.
func (a *Adoption) notNeeded(found bool) string {
	theirs := a.cfg.Theirs.Lineage()
	switch {
	case a.OldClusterID != "" && a.OldClusterID != a.cfg.Theirs.ClusterID():
		return ""
	case !found:
		return "the broker has no metadata yet and follows any quorum of its cluster"
	case a.Ours == nil:
		return ""
	case a.Ours.Lineage().ID == theirs.ID:
		return fmt.Sprintf("the broker follows lineage %s already", theirs.ID)
	case theirs.Descends(a.Ours.Lineage().ID) && !a.hasLostDenials():
		return fmt.Sprintf("the quorum's lineage %s continues the broker's lineage %s; just start the broker",
			theirs.ID, a.Ours.Lineage().ID)
	}
	return ""
}

// hasLostDenials reports whether the broker denies certificates that the quorum does not. They may be those of the
// quorum itself. The broker then cannot follow it, and must not take the word of a denied certificate that it is valid
// again.
func (a *Adoption) hasLostDenials() bool {
	for ours := range a.Ours.Denials() {
		if theirs, _ := a.cfg.Theirs.Denial(ours.Name); theirs != ours {
			return true
		}
	}
	return false
}

// strayReason returns why a replica must become a stray, or "" if it can stay.
//
// Diverged lineages use the same leader epochs for different records, so truncation by leader epoch cannot reconcile
// this log with a leader from the other lineage. A partition that awaits inventories has no leader yet, so its log can
// stay.
func strayReason(theirs *fsm.Image, id fsm.PartitionID, nodeID int32) string {
	p, ok := theirs.Partition(id)
	switch {
	case !ok:
		return "the quorum does not know its topic"
	case !slices.Contains(p.Replicas, nodeID):
		return "it is not assigned to this broker"
	case !p.AwaitingInventory:
		return "the partition already has a leader, and the broker will copy its log"
	}
	return ""
}

// Run carries out the adoption. After a crash, planning and running it again completes the remaining steps.
func (a *Adoption) Run() error {
	if a.NotNeeded != "" {
		return nil
	}
	for _, d := range a.dirs.List {
		if err := replica.ReplayJournal(d.Path, cmp.Or(a.cfg.Logger, hclog.NewNullLogger())); err != nil {
			return err
		}
	}
	for _, p := range a.Put {
		if err := a.moveToStray(p); err != nil {
			return err
		}
	}
	// Remove the boot marks and clean-stop markers, because they hold broker epochs of the old lineage.
	if _, err := a.dirs.checkBootMarks(""); err != nil {
		return err
	}
	if _, err := a.dirs.consumeCleanStops(); err != nil {
		return err
	}
	if a.Aside != "" {
		if err := os.Rename(a.cfg.MetadataDir, a.Aside); err != nil {
			return fmt.Errorf("move the metadata log aside: %w", err)
		}
		if err := disk.SyncDir(filepath.Dir(a.Aside)); err != nil {
			return fmt.Errorf("move the metadata log aside: %w", err)
		}
	}
	for _, d := range a.dirs.List {
		if d.meta.ClusterID == a.cfg.Theirs.ClusterID() {
			continue
		}
		d.meta.ClusterID = a.cfg.Theirs.ClusterID()
		if err := d.meta.save(); err != nil {
			return err
		}
	}
	return nil
}

// moveToStray recovers a log, closes it cleanly and moves it to stray/.
func (a *Adoption) moveToStray(p PutReplica) error {
	log, err := partlog.Open(p.strays.PartitionDir(p.ID), partlog.Options{TopicID: p.ID.Topic, Partition: p.ID.Partition})
	if err == nil {
		err = log.Close()
	}
	if err != nil && a.cfg.Logger != nil {
		a.cfg.Logger.Warn("cannot open log; moving it to stray/ unchanged",
			"partition", stray.PartitionName(p.ID), "error", err)
	}
	_, err = p.strays.Put(p.ID, stray.Removal{Lineage: a.cfg.Theirs.Lineage().ID, Offset: a.cfg.Theirs.AppliedOffset(), At: time.Now(), Topic: p.Topic})
	return err
}
