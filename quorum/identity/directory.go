// Package identity records which node, cluster and lineage a data directory belongs to.
//
// A directory gets a random id at its first start. It joins a cluster once, through the two-phase commit that package
// bootstrap runs for `skiff quorum init` and `skiff snapshot restore`:
//
//	step            writes                                   after a crash
//	AcceptSnapshot  staged-<plan id> (restore only)          the file is verified again
//	Prepare         plan                                     another plan may replace it
//	Commit          plan (marked), then raft/, then meta     Open completes the commit
//
// From then on the meta file never changes. Open refuses a configuration that contradicts it, with exit code 78.
// docs/internals/formats/quorum-meta.md describes the files.
package identity

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/raftstore"
	"github.com/skiffmq/skiff/quorum/transport"
)

// Config holds the node's configured identity. Open compares it with the meta file.
type Config struct {
	NodeID  int32
	DataDir string
	// OtherFiles names the caller's own files in the directory. Open restricts their permissions too.
	OtherFiles []string
	// LineageFiles names the OtherFiles that belong to one lineage. A recovery moves them away with the old store.
	LineageFiles []string
	// Logger is for this package, StoreLogger for the store's libraries.
	Logger, StoreLogger hclog.Logger
}

// Directory is a locked data directory. It is not safe for concurrent use.
type Directory struct {
	cfg  Config
	meta meta
	key  *Key      // may be nil
	plan *prepared // nil when no plan is prepared
	// staged caches the last snapshot that this process verified. It may be nil.
	staged *staged
	rejoin *Rejoin // nil without a rejoin file
	lock   *os.File
}

// Open locks the data directory and loads its identity, creating both if needed. It completes an interrupted commit.
func Open(cfg Config) (*Directory, error) {
	if err := disk.MkdirAll(cfg.DataDir); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	lock, err := disk.Lock(filepath.Join(cfg.DataDir, disk.LockFile))
	if err != nil {
		return nil, err
	}
	own := []string{
		MetaFile, keyFile, planFile, propertiesFile, supersededFile,
		secondQuorumFile, rejoinFile, disk.LockFile, raftstore.DirName,
		stagedPrefix + "*", oldStorePrefix + "*", reportPath("", "*"), "aside-*", "*.tmp",
	}
	disk.MakePrivate(cfg.Logger, cfg.DataDir, append(own, cfg.OtherFiles...)...)
	d := &Directory{cfg: cfg, lock: lock}
	if err := d.load(); err != nil {
		_ = disk.Unlock(lock) // the load error matters more
		return nil, err
	}
	d.updateProperties()
	return d, nil
}

func (d *Directory) load() error {
	if err := d.resumeRejoin(); err != nil {
		return err
	}
	found, err := loadMeta(d.cfg.DataDir)
	if err != nil {
		return err
	}
	if found == nil {
		return d.firstStart()
	}
	d.meta = *found
	if d.key, err = loadKey(d.cfg.DataDir, d.meta.Directory); err != nil {
		d.cfg.Logger.Warn("the directory key is unusable; without TLS, this node cannot prove a new address", "error", err)
	}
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
	case d.Formatted():
		return d.finish()
	case d.plan != nil && d.plan.Committing:
		return d.complete()
	}
	return nil
}

// firstStart assigns the directory id. After a crash between its two writes, the next start replaces the key.
func (d *Directory) firstStart() (err error) {
	if d.key, err = createKey(d.cfg.DataDir); err != nil {
		return err
	}
	d.meta = meta{NodeID: d.cfg.NodeID, Directory: directoryOf(d.key.Public())}
	return d.meta.save(d.cfg.DataDir)
}

// check compares the directory with the configuration.
func (d *Directory) check() error {
	path := filepath.Join(d.cfg.DataDir, MetaFile)
	if d.meta.NodeID != d.cfg.NodeID {
		if !d.meta.formatted() && d.plan == nil {
			d.meta.NodeID = d.cfg.NodeID // no plan refers to the old id yet
			return d.meta.save(d.cfg.DataDir)
		}
		return exit.Refused("mount the volume that belongs to this node, or correct node.id",
			"%s belongs to node %d, but node.id is %d", path, d.meta.NodeID, d.cfg.NodeID)
	}
	if !d.meta.formatted() {
		return nil
	}
	if have := d.meta.Store.Format; have > raftstore.Format {
		return exit.Refused("run the newer Skiff version that wrote this directory",
			"%s requires raft store format %d; this version supports up to %d", path, have, raftstore.Format)
	}
	return nil
}

// Prepare stores p, replacing any uncommitted plan. A non-empty refusal explains to the operator why p was rejected.
func (d *Directory) Prepare(p Plan) (refusal string, err error) {
	if err := d.meta.checkVoter(&p); err != nil {
		return err.Error(), nil
	}
	if held := d.committed(); held != nil {
		if held.equal(&p) {
			return "", nil
		}
		return fmt.Sprintf("node %d is already initialised by plan %s for cluster %s and cannot accept plan %s",
			d.meta.NodeID, held.ID, held.ClusterID, p.ID), nil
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

// committed returns the plan whose commit has started or finished, or nil.
func (d *Directory) committed() *Plan {
	switch {
	case d.plan != nil && d.plan.Committing:
		return &d.plan.Plan
	case d.meta.formatted():
		return d.meta.Plan
	}
	return nil
}

// Plan returns the prepared or committed plan, or nil.
func (d *Directory) Plan() *Plan {
	if d.plan == nil {
		return d.meta.Plan
	}
	return &d.plan.Plan
}

// Commit formats the directory with the prepared plan. Its first write is the commit point: after a crash, Open
// finishes the rest.
func (d *Directory) Commit(planID string) (refusal string, err error) {
	held := d.Plan()
	if held == nil {
		return fmt.Sprintf("no plan is prepared on node %d", d.meta.NodeID), nil
	}
	if held.ID != planID {
		return fmt.Sprintf("node %d has plan %s, not plan %s", d.meta.NodeID, held.ID, planID), nil
	}
	if d.Formatted() {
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

// verifyStaged rechecks the snapshot's checksum while the commit can still be refused.
func (d *Directory) verifyStaged() error {
	if d.plan.Plan.Snapshot == nil {
		return nil
	}
	return copyStaged(d.cfg.DataDir, &d.plan.Plan, io.Discard)
}

// complete creates the Raft store, writes the meta file, and deletes the plan file. It can be repeated after a crash.
func (d *Directory) complete() error {
	pin := raftstore.Pin{UUID: fsm.RandomUUID(rand.Reader), Format: raftstore.Format}
	if err := d.meta.checkVoter(&d.plan.Plan); err != nil {
		return exit.Refused("mount the volume that belongs to this node", "plan %s: %w", d.plan.Plan.ID, err)
	}
	if d.meta.formatted() {
		if err := d.moveOldStore(); err != nil {
			return fmt.Errorf("move the old raft store: %w", err)
		}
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

// finish deletes the files that a commit has made obsolete. The meta file and the Raft store now have their contents.
func (d *Directory) finish() error {
	if err := d.dropPlan(); err != nil {
		return err
	}
	return d.dropRejoin()
}

// dropPlan deletes the plan file and staged snapshots.
func (d *Directory) dropPlan() error {
	d.plan, d.staged = nil, nil
	if err := disk.RemoveIfExists(filepath.Join(d.cfg.DataDir, planFile)); err != nil {
		return fmt.Errorf("remove the plan: %w", err)
	}
	d.updateProperties()
	return d.dropStaged()
}

// Self returns the node's Raft identity: its node id and directory id.
func (d *Directory) Self() transport.PeerID { return d.meta.self() }

// Formatted reports whether an init or restore has completed in the directory, and no recovery is prepared.
func (d *Directory) Formatted() bool { return d.meta.formatted() && d.Replacing() == nil }

// StorePin identifies the directory's Raft store. It is zero until the directory is formatted.
func (d *Directory) StorePin() raftstore.Pin { return d.meta.Store }

// WatchLock returns a watch on the lock file, which detects a deleted or unmounted directory.
func (d *Directory) WatchLock() (disk.PathWatch, error) {
	return disk.WatchPath(filepath.Join(d.cfg.DataDir, disk.LockFile))
}

// Close unlocks the directory.
func (d *Directory) Close() error { return disk.Unlock(d.lock) }

// Level returns the least level of skiff.version that a build must support to open the directory.
func (d *Directory) Level() int32 {
	level := max(fsm.FirstLevel, d.meta.Level)
	if p := d.committed(); p != nil {
		level = max(level, p.Level)
	}
	return level
}

// RaiseLevel stores the cluster's level in the meta file, so that older builds refuse the directory. It never lowers
// the stored level.
func (d *Directory) RaiseLevel(level int32) error {
	if level <= d.Level() {
		return nil
	}
	next := d.meta
	next.Level = level
	if err := next.save(d.cfg.DataDir); err != nil {
		return err
	}
	d.meta = next
	return nil
}

// refuseNewerLevel fails if a meta or plan file names a level that this build does not support. It ignores all other
// fields, because a newer build may have added some.
func refuseNewerLevel(path string, payload []byte) error {
	var file struct {
		Level int32 `json:"level"`
		Plan  struct {
			Level int32 `json:"level"`
		} `json:"plan"`
	}
	if json.Unmarshal(payload, &file) != nil {
		return nil //nolint:nilerr // the caller decodes the file again and reports the error
	}
	if err := fsm.CheckReadable(max(file.Level, file.Plan.Level)); err != nil {
		return exit.Refused("run the newer Skiff version that wrote this directory", "%s %w; nothing was touched", path, err)
	}
	return nil
}
