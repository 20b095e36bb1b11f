package identity

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm/disk"
	"github.com/skiffmq/skiff/privatefiles"
	"github.com/skiffmq/skiff/quorum/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Config is what the operator says the directory should be. Open compares it with the meta file.
type Config struct {
	NodeID  int32
	DataDir string
	// ClusterID is the expected cluster. Empty accepts any.
	ClusterID string
	LogStore  raftstore.Kind
	// OtherFiles names the caller's own files in the directory. Open restricts their permissions too.
	OtherFiles []string
	// Logger is for this package, StoreLogger for the store's libraries.
	Logger, StoreLogger hclog.Logger
}

// Directory is the node's directory and what stands in it. One goroutine uses it at a time: the one that opens the
// node, later the one that holds Node.change.
type Directory struct {
	cfg  Config
	meta meta
	plan *prepared // nil when no plan is prepared
	// staged is the snapshot that was verified last in this process; nil if there is none.
	staged *staged
	lock   *os.File
}

// Open finds out who the directory is, making it if it is empty. A commit that was interrupted is completed.
func Open(cfg Config) (*Directory, error) {
	if err := os.MkdirAll(cfg.DataDir, 0o700); err != nil {
		return nil, fmt.Errorf("make the data directory: %w", err)
	}
	lock, err := raftstore.Lock(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	own := []string{MetaFile, planFile, supersededFile, stagedPrefix + "*", raftstore.LockFile, raftstore.DirName, "*.tmp"}
	privatefiles.Correct(cfg.Logger, cfg.DataDir, append(own, cfg.OtherFiles...)...)
	d := &Directory{cfg: cfg, lock: lock}
	if err := d.load(); err != nil {
		lock.Close()
		return nil, err
	}
	return d, nil
}

func (d *Directory) load() error {
	found, err := loadMeta(d.cfg.DataDir)
	if err != nil {
		return err
	}
	if found == nil {
		return d.firstStart()
	}
	d.meta = *found
	if d.plan, err = loadPlan(d.cfg.DataDir); err != nil {
		return err
	}
	if err := d.check(); err != nil {
		return err
	}
	if err := d.refuseSuperseded(); err != nil {
		return err
	}
	switch {
	case d.meta.formatted():
		return d.finish()
	case d.plan != nil && d.plan.Committing:
		return d.complete()
	}
	return nil
}

// firstStart gives the directory its uuid.
func (d *Directory) firstStart() error {
	d.meta = meta{NodeID: d.cfg.NodeID, Directory: NewUUID()}
	return d.meta.save(d.cfg.DataDir)
}

// check compares the directory with the configuration.
func (d *Directory) check() error {
	path := filepath.Join(d.cfg.DataDir, MetaFile)
	if d.meta.NodeID != d.cfg.NodeID {
		if !d.meta.formatted() && d.plan == nil {
			d.meta.NodeID = d.cfg.NodeID // nobody has counted on the old id yet
			return d.meta.save(d.cfg.DataDir)
		}
		return exit.Refused("mount the volume that belongs to this node, or correct node.id",
			"%s belongs to node %d, but node.id is %d", path, d.meta.NodeID, d.cfg.NodeID)
	}
	if !d.meta.formatted() {
		return nil
	}
	if want, have := d.cfg.ClusterID, d.meta.Plan.ClusterID; want != "" && want != have {
		return exit.Refused("mount the volume that belongs to this cluster, or correct cluster.id",
			"%s belongs to cluster %s, but cluster.id is %s", path, have, want)
	}
	if want, have := d.cfg.LogStore, d.meta.Store.Kind; want != have {
		return exit.Refused(fmt.Sprintf("set raft.log.store=%s; the kind of a store cannot be changed in place", have),
			"%s pins a raft store of kind %s, but raft.log.store is %s", path, have, want)
	}
	if have := d.meta.Store.Format; have > raftstore.Format {
		return exit.Refused("start the newer version again", "%s pins a raft store of format %d, this version knows up to %d", path, have, raftstore.Format)
	}
	return nil
}

// Prepare writes the plan, in the place of one that is not being committed. A refusal is a sentence for the tool.
func (d *Directory) Prepare(p Plan) (refusal string, err error) {
	if err := d.meta.checkVoter(&p); err != nil {
		return err.Error(), nil
	}
	if held := d.committed(); held != nil {
		if held.equal(&p) {
			return "", nil
		}
		return fmt.Sprintf("node %d is initialised by plan %s for cluster %s; plan %s differs", d.meta.NodeID, held.ID, held.ClusterID, p.ID), nil
	}
	if refusal := d.checkStaged(&p); refusal != "" {
		return refusal, nil
	}
	next := &prepared{Plan: p}
	if err := next.save(d.cfg.DataDir); err != nil {
		return "", err
	}
	d.plan = next
	return "", d.dropStaged(p.ID)
}

// committed is the plan that can no longer be replaced; nil if there is none.
func (d *Directory) committed() *Plan {
	switch {
	case d.meta.formatted():
		return d.meta.Plan
	case d.plan != nil && d.plan.Committing:
		return &d.plan.Plan
	}
	return nil
}

// Plan is the plan that the node knows of, prepared or committed; nil if there is none.
func (d *Directory) Plan() *Plan {
	if p := d.committed(); p != nil || d.plan == nil {
		return p
	}
	return &d.plan.Plan
}

// Commit makes the prepared plan the node's identity. From its first write on, a crash does not take it back: the
// next start completes it.
func (d *Directory) Commit(planID string) (refusal string, err error) {
	held := d.Plan()
	if held == nil {
		return fmt.Sprintf("no plan is prepared on node %d", d.meta.NodeID), nil
	}
	if held.ID != planID {
		return fmt.Sprintf("node %d holds plan %s, not plan %s", d.meta.NodeID, held.ID, planID), nil
	}
	if d.meta.formatted() {
		return "", nil
	}
	if err := d.verifyStaged(); err != nil {
		return err.Error(), nil
	}
	next := *d.plan
	next.Committing = true
	if err := next.save(d.cfg.DataDir); err != nil {
		return "", err
	}
	d.plan = &next
	return "", d.complete()
}

// verifyStaged looks at the snapshot's bytes once more: after the first write of the commit there is no way back.
func (d *Directory) verifyStaged() error {
	if d.plan.Plan.Snapshot == nil {
		return nil
	}
	return copyStaged(d.cfg.DataDir, &d.plan.Plan, io.Discard)
}

// complete carries out a plan whose commit has begun: store and first snapshot, then meta, then the plan's end. Each
// step may have been done before.
func (d *Directory) complete() error {
	pin := raftstore.Pin{Kind: d.cfg.LogStore, UUID: NewUUID(), Format: raftstore.Format}
	if err := d.meta.checkVoter(&d.plan.Plan); err != nil {
		return exit.Refused("mount the volume that belongs to this node", "plan %s: %w", d.plan.Plan.ID, err)
	}
	if err := d.plan.Plan.createStore(d.cfg.DataDir, pin, d.cfg.StoreLogger); err != nil {
		if errors.Is(err, disk.ErrDamaged) || errors.Is(err, fs.ErrNotExist) {
			return exit.Refused(transport.LostDisk(d.meta.NodeID), "plan %s cannot be completed: %w", d.plan.Plan.ID, err)
		}
		return err
	}
	next := d.meta
	next.Plan, next.Store = &d.plan.Plan, pin
	if err := next.save(d.cfg.DataDir); err != nil {
		return err
	}
	d.meta = next
	return d.finish()
}

// finish removes the plan, of which meta has the content, and then its snapshot, which is Raft's first.
func (d *Directory) finish() error {
	d.plan, d.staged = nil, nil
	if err := os.Remove(filepath.Join(d.cfg.DataDir, planFile)); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("remove the plan that was carried out: %w", err)
	}
	return d.dropStaged()
}

// Self returns the node's Raft identity: its node id and directory id.
func (d *Directory) Self() transport.PeerID { return d.meta.self() }

// Formatted reports whether an init or restore has completed in the directory.
func (d *Directory) Formatted() bool { return d.meta.formatted() }

// StorePin identifies the directory's Raft store. It is zero until the directory is formatted.
func (d *Directory) StorePin() raftstore.Pin { return d.meta.Store }

// LockPlace is where the lock of the data directory is.
func (d *Directory) LockPlace() (disk.PathWatch, error) {
	return disk.WatchPath(filepath.Join(d.cfg.DataDir, raftstore.LockFile))
}

// Close unlocks the directory.
func (d *Directory) Close() error { return d.lock.Close() }
