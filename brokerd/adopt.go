package brokerd

import (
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
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/disk"
)

// AdoptConfig says which broker shall follow which quorum.
type AdoptConfig struct {
	// Dirs are all of the broker's log directories, at least one.
	Dirs []string
	// MetadataDir is that of its metadata log, by default "metadata" in the first of Dirs.
	MetadataDir string
	// Theirs is the quorum's present metadata.
	Theirs *fsm.Image
	// ClusterID must be given, and be the quorum's, where the directory belongs to another cluster.
	ClusterID string
	Logger    hclog.Logger
}

// Adoption is what has to be done to a stopped broker's log directories before it may follow a quorum whose lineage does not
// continue its own. No log is deleted by it.
type Adoption struct {
	// NodeID of the broker.
	NodeID int32
	// Ours is the metadata that the broker has, nil if it has none that can be read.
	Ours *fsm.Image
	// OldClusterID is the cluster that the directories belong to, empty for none.
	OldClusterID string
	// NotNeeded says why nothing has to be done; empty if something has.
	NotNeeded string
	// Kept replicas stay: their partitions await inventories, in which the longest log wins.
	Kept []fsm.PartitionID
	// Put replicas become strays.
	Put []PutReplica
	// Aside is where the metadata log goes; empty if there is none.
	Aside string

	cfg  AdoptConfig
	dirs *directories
}

// PutReplica is a replica that becomes a stray.
type PutReplica struct {
	ID fsm.PartitionID
	// Topic is what is known of its topic.
	Topic stray.Topic
	// Why it does.
	Why string

	strays *stray.Store
}

// PlanAdoption finds out what has to be done, and changes nothing. It holds the directories' locks until Close. The error
// is a *RefusedError where it must not be done.
func PlanAdoption(cfg AdoptConfig) (_ *Adoption, err error) {
	if cfg.MetadataDir == "" {
		cfg.MetadataDir = filepath.Join(cfg.Dirs[0], MetadataName)
	}
	a := &Adoption{cfg: cfg}
	if a.dirs, err = existingDirectories(cfg.Dirs, cfg.Theirs.ClusterID()); err == nil {
		a.NodeID, a.OldClusterID = a.dirs.list[0].meta.NodeID, a.dirs.clusterID()
		err = a.plan()
	}
	if err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// existingDirectories reads and locks the directories of a broker that has been and joins a cluster. All of them have to be there.
func existingDirectories(paths []string, joins string) (*directories, error) {
	ds := &directories{joins: joins}
	for _, path := range paths {
		m, err := readMeta(path)
		if err != nil {
			return ds, err
		}
		d := &directory{path: path, meta: m}
		ds.list = append(ds.list, d)
		if err := m.checkNode(ds.list[0].meta.NodeID); err != nil {
			return ds, err
		}
		if d.lock, err = lockDirectory(path); err != nil {
			return ds, err
		}
	}
	return ds, ds.check()
}

// Close gives the directories back.
func (a *Adoption) Close() error { return a.dirs.unlock() }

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
	for _, d := range a.dirs.list {
		if err := a.planDirectory(d); err != nil {
			return err
		}
	}
	return nil
}

// asideMark stands between the name of a metadata log that was moved aside and the time at which it was.
const asideMark = ".aside-"

// previousMetadata is the metadata of the lineage that an adopted broker left last, nil if there is none that can be read. It is a
// hint: where partitions were, and what topics were called.
func previousMetadata(metadataDir string) *fsm.Image {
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

// planDirectory sorts the replicas of one directory.
func (a *Adoption) planDirectory(d *directory) error {
	theirs := a.cfg.Theirs
	strays, err := stray.Open(d.path, a.cfg.Logger)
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

// checkCluster lets a broker change its cluster only if that was asked for by name.
func (a *Adoption) checkCluster() error {
	theirs := a.cfg.Theirs.ClusterID()
	switch {
	case a.cfg.ClusterID != "" && a.cfg.ClusterID != theirs:
		return &RefusedError{Cause: fmt.Sprintf("the quorum is cluster %s, not %s", theirs, a.cfg.ClusterID), Fix: "correct --cluster-id or --controllers"}
	case a.OldClusterID == "" || a.OldClusterID == theirs || a.cfg.ClusterID == theirs:
		return nil
	}
	return &RefusedError{
		Cause: fmt.Sprintf("%s belongs to cluster %s, the quorum is cluster %s: they are two clusters, whatever they have in common", a.dirs.list[0].path, a.OldClusterID, theirs),
		Fix:   "correct --controllers; or, if the quorum was restored as a new cluster and this broker shall leave its own for it, add --cluster-id " + theirs,
	}
}

// checkComplete refuses to leave out a directory: what is in it would not be put away.
func (a *Adoption) checkComplete() error {
	known, err := readKnown(filepath.Join(a.cfg.MetadataDir, knownFile))
	if err != nil {
		return nil // a hint that cannot be read says nothing
	}
	var named []knownDirectory
	for _, d := range a.dirs.list {
		named = append(named, knownDirectory{ID: d.meta.DirectoryID})
	}
	if left := missing(known, named); len(left) > 0 {
		return &RefusedError{
			Cause: "the broker has other log directories: " + strings.Join(left, ", "),
			Fix:   "name all of them, each with --data-dir; take one that is lost out of log.dirs and start the broker once before",
		}
	}
	return nil
}

// readOurs reads the metadata that the broker has, as far as it can be read, and tells whether there is any.
func (a *Adoption) readOurs() (found bool, err error) {
	entries, err := os.ReadDir(a.cfg.MetadataDir)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() == knownFile })
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look at the metadata log: %w", err)
	}
	img, _, err := metadata.ReadImage(a.cfg.MetadataDir)
	if errors.Is(err, metadata.ErrUnsupportedVersion) {
		return false, &RefusedError{Cause: err.Error(), Fix: "use the newer version"}
	}
	a.Ours = img // without it the strays do not know the names of their topics; nothing else is lost
	return true, nil
}

// notNeeded is why the broker may follow the quorum as it is.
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
	case theirs.Descends(a.Ours.Lineage().ID):
		return fmt.Sprintf("lineage %s continues the broker's %s: it follows by itself when it is started", theirs.ID, a.Ours.Lineage().ID)
	}
	return ""
}

// strayReason is why a replica cannot stay; empty if it can. Two lineages that part give out the same leader epochs for other
// records, so that a log of one cannot be compared with the leader of the other. In a partition that awaits inventories
// there is no leader yet: there the log is as good as any.
func strayReason(theirs *fsm.Image, id fsm.PartitionID, nodeID int32) string {
	p, ok := theirs.Partition(id)
	switch {
	case !ok:
		return "the quorum does not know its topic"
	case !slices.Contains(p.Replicas, nodeID):
		return "the quorum does not give it to this broker"
	case !p.AwaitingInventory:
		return "it has a leader in the quorum's lineage, and is copied from there"
	}
	return ""
}

// Run does what was planned. Each step can be repeated: after a crash the next plan has what is left.
func (a *Adoption) Run() error {
	if a.NotNeeded != "" {
		return nil
	}
	for _, p := range a.Put {
		if err := a.moveToStray(p); err != nil {
			return err
		}
	}
	// Both name broker epochs of the lineage that is left.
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
	for _, d := range a.dirs.list {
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

// moveToStray leaves the log as a clean stop leaves it, and moves it to the strays.
func (a *Adoption) moveToStray(p PutReplica) error {
	log, err := partlog.Open(p.strays.PartitionDir(p.ID), partlog.Options{TopicID: p.ID.Topic, Partition: p.ID.Partition})
	if err == nil {
		err = log.Close()
	}
	if err != nil && a.cfg.Logger != nil {
		a.cfg.Logger.Warn("a log cannot be opened; it is put away as it is", "replica", stray.PartitionName(p.ID), "error", err)
	}
	_, err = p.strays.Put(p.ID, stray.Taken{Lineage: a.cfg.Theirs.Lineage().ID, Offset: a.cfg.Theirs.AppliedOffset(), At: time.Now(), Topic: p.Topic})
	return err
}
