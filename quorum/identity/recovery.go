package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/quorum/raftstore"
)

// A recovery replaces the Raft store of a formatted directory in place. The old store may be the last copy of the
// cluster's metadata, so it is renamed and never deleted. docs/internals/formats/quorum-meta.md lists the steps.
const (
	// oldStorePrefix followed by a plan id is the directory that receives the old store.
	oldStorePrefix = "before-recovery-"
	// reportBytesMax limits the report of a recovery.
	reportBytesMax = 2 << 20
)

func reportPath(dir, planID string) string { return filepath.Join(dir, "recovery-"+planID+".json") }

// ReadReport returns the report of a plan in the data directory dir, or nil if that plan is not a recovery.
func ReadReport(dir, planID string) ([]byte, error) {
	report, err := disk.ReadFile(reportPath(dir, planID), reportBytesMax)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return report, err
}

// Replacing returns the plan that formatted the directory if a recovery is about to replace it, and nil otherwise.
// Raft must not run in that state: the old quorum could commit entries that the recovery does not have.
func (d *Directory) Replacing() *Plan {
	if d.meta.formatted() && d.plan != nil && d.plan.Replaces == d.meta.Plan.ID {
		return d.meta.Plan
	}
	return nil
}

// final returns the plan that prevents the directory from accepting another one, or nil. A recovery may replace a
// completed plan, unless that is the recovery's own.
func (d *Directory) final(planID string, recovery bool) *Plan {
	p := d.committed()
	if recovery && p != nil && p == d.meta.Plan && p.ID != planID {
		return nil
	}
	return p
}

// PrepareRecovery is like Prepare, but also stores the report, and accepts a formatted directory if p continues its
// lineage.
func (d *Directory) PrepareRecovery(p Plan, report []byte) (refusal string, err error) {
	if d.final(p.ID, true) != nil {
		return d.Prepare(p)
	}
	if refusal := d.checkRecovery(&p, report); refusal != "" {
		return refusal, nil
	}
	if err := disk.WriteFileAtomic(reportPath(d.cfg.DataDir, p.ID), report, 0o600); err != nil {
		return "", err
	}
	previous, next := d.plan, &prepared{Plan: p}
	if d.meta.formatted() {
		next.Replaces = d.meta.Plan.ID
	}
	if err := next.save(d.cfg.DataDir); err != nil {
		return "", err
	}
	d.plan = next
	if previous != nil && previous.Plan.ID != p.ID {
		err = d.removeReport(previous.Plan.ID)
	}
	return "", errors.Join(err, d.dropStaged(p.ID))
}

func (d *Directory) checkRecovery(p *Plan, report []byte) (refusal string) {
	if err := d.meta.checkVoter(p); err != nil {
		return err.Error()
	}
	if p.Snapshot == nil || len(report) > reportBytesMax || !json.Valid(report) {
		return fmt.Sprintf("a recovery needs a snapshot, and a JSON report of at most %d bytes", reportBytesMax)
	}
	if refusal := d.checkStaged(p); refusal != "" {
		return refusal
	}
	if old := d.meta.Plan; old != nil && (old.ClusterID != p.ClusterID || !d.staged.lineage.Descends(old.LineageID())) {
		return fmt.Sprintf("node %d belongs to cluster %s, lineage %s, which plan %s does not continue",
			d.meta.NodeID, old.ClusterID, old.LineageID(), p.ID)
	}
	return ""
}

// Abandon removes a prepared plan. It does nothing if the directory does not have that plan, and refuses if the plan is
// committed.
func (d *Directory) Abandon(planID string) (refusal string, err error) {
	if p := d.committed(); p != nil && p.ID == planID {
		return fmt.Sprintf("node %d has already committed plan %s", d.meta.NodeID, planID), nil
	}
	if d.plan == nil || d.plan.Plan.ID != planID {
		return "", nil
	}
	if err := d.dropPlan(); err != nil {
		return "", err
	}
	if err := disk.SyncDir(d.cfg.DataDir); err != nil {
		return "", err
	}
	return "", d.removeReport(planID)
}

func (d *Directory) removeReport(planID string) error {
	if err := disk.RemoveIfExists(reportPath(d.cfg.DataDir, planID)); err != nil {
		return fmt.Errorf("remove the report of an abandoned recovery: %w", err)
	}
	return nil
}

// moveOldStore moves the old store into a subdirectory. It can be repeated: once that is done, any directory under the
// old name is an incomplete new store.
func (d *Directory) moveOldStore() error {
	target := filepath.Join(d.cfg.DataDir, oldStorePrefix+d.plan.Plan.ID)
	if err := os.MkdirAll(target, 0o700); err != nil {
		return err
	}
	if err := disk.SyncDir(d.cfg.DataDir); err != nil {
		return err
	}
	for _, name := range append([]string{raftstore.DirName}, d.cfg.LineageFiles...) {
		_, err := os.Lstat(filepath.Join(target, name))
		if errors.Is(err, fs.ErrNotExist) {
			err = os.Rename(filepath.Join(d.cfg.DataDir, name), filepath.Join(target, name))
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return errors.Join(disk.SyncDir(target), disk.SyncDir(d.cfg.DataDir))
}
