package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
	"github.com/skiffmq/skiff/internal/exit"
)

// The boot mark distinguishes a killed process from a power failure (docs/internals/formats/broker-meta.md). A killed
// process loses no writes, because they are in the page cache; a power failure loses whatever was not synced. Each log
// directory therefore stores the operating system's boot id. If it is unchanged at the next start, only the process
// died, and the controller treats that like a clean stop.
const (
	bootFile   = "boot"
	bootMagic  = "SBBT"
	bootFormat = 1
)

// UnknownEpoch means that the broker cannot prove that its logs are intact.
const UnknownEpoch int64 = -1

// bootMark is the content of the file.
type bootMark struct {
	// BootID identifies the boot during which the mark was written. It is empty from a power failure until the next
	// registration. Such a mark only shows that the directory is not a copy.
	BootID string `json:"boot_id"`
	// BrokerEpoch is a broker epoch. The directory has kept every write since that epoch began.
	BrokerEpoch int64 `json:"broker_epoch"`
	// MetaChangedNs is the ctime of the directory's meta file. It detects a directory that was restored from a backup
	// and may lack newer records.
	MetaChangedNs int64 `json:"meta_changed_ns"`
}

// checkBootMarks returns a broker epoch such that all directories have kept every write since then, or UnknownEpoch.
// Call it before the clean-stop markers are removed and before any log is written.
//
// It replaces marks of other boots. If the disk later moved back to its previous machine, such a mark would wrongly
// look valid. With an empty bootID it removes all marks.
func (ds *Set) checkBootMarks(bootID string) (int64, error) {
	since := int64(0)
	for _, d := range ds.Online() {
		if err := d.checkBootMark(bootID); err != nil {
			d.Failed = err
			continue
		}
		if d.intactSince == UnknownEpoch || since == UnknownEpoch {
			since = UnknownEpoch
			continue
		}
		since = max(since, d.intactSince)
	}
	if err := ds.check(); err != nil {
		return UnknownEpoch, err
	}
	if len(ds.Online()) < len(ds.List) {
		return UnknownEpoch, nil
	}
	return since, nil
}

func (d *Dir) checkBootMark(bootID string) error {
	d.intactSince = UnknownEpoch
	path := filepath.Join(d.Path, bootFile)
	if bootID != "" {
		changed, err := changedNs(d.meta.path)
		if err != nil {
			return err
		}
		if m, ok := readBootMark(path); ok && m.BootID == bootID && m.MetaChangedNs == changed {
			d.intactSince, d.markedNs = m.BrokerEpoch, changed
			return nil
		}
		since := readCleanStop(d.Path)
		if d.fresh {
			since = 0
		}
		if since >= 0 {
			err = d.markBoot(bootID, since)
		} else {
			err = d.writeBootMark(bootMark{MetaChangedNs: changed})
		}
		// On a full disk the broker starts without a mark, so a crash counts as a power failure.
		if !disk.IsFull(err) {
			return err
		}
	}
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("remove the stale boot mark: %w", err)
	}
	return disk.SyncDir(d.Path)
}

// distrustCopies removes the complete marks of the logs in each directory that may be a stale copy, or that had failed.
// It runs before checkBootMarks, which removes the evidence.
func (ds *Set) distrustCopies(logFS vfs.FS, logger hclog.Logger) {
	for _, d := range ds.Online() {
		m, marked := readBootMark(filepath.Join(d.Path, bootFile))
		changed, err := changedNs(d.meta.path)
		if marked && err == nil && m.MetaChangedNs == changed {
			continue
		}
		var removed int
		if removed, d.Failed = replica.RemoveCompleteMarks(logFS, d.Path); removed > 0 {
			logger.Warn("log directory was copied or had failed; its logs do not count as complete until they are in sync",
				"dir", d.Path, "logs", removed)
		}
		if errors.Is(d.Failed, fs.ErrPermission) {
			d.Failed = exit.Refused(disk.MakeWritableHint(),
				"cannot check the logs of a directory that was copied or had failed: %w", d.Failed)
		}
	}
}

// MarkBoots writes the missing or outdated boot marks after a registration.
func (ds *Set) MarkBoots(bootID string, brokerEpoch int64) error {
	if bootID == "" {
		return nil
	}
	var err error
	for _, d := range ds.Online() {
		changed, statErr := changedNs(d.meta.path)
		if statErr == nil && d.intactSince != UnknownEpoch && d.markedNs == changed {
			continue
		}
		since := d.intactSince
		if since == UnknownEpoch {
			since = brokerEpoch
		}
		err = errors.Join(err, d.markBoot(bootID, since))
	}
	return err
}

func (d *Dir) markBoot(bootID string, brokerEpoch int64) error {
	changed, err := changedNs(d.meta.path)
	if err != nil {
		return err
	}
	if err := d.writeBootMark(bootMark{BootID: bootID, BrokerEpoch: brokerEpoch, MetaChangedNs: changed}); err != nil {
		return err
	}
	d.intactSince, d.markedNs = brokerEpoch, changed
	return nil
}

func (d *Dir) writeBootMark(m bootMark) error {
	payload, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode the boot mark: %w", err)
	}
	if err := disk.WriteSealed(filepath.Join(d.Path, bootFile), bootMagic, bootFormat, payload); err != nil {
		return fmt.Errorf("write the boot mark: %w", err)
	}
	return nil
}

// UnmarkBoot removes the mark of a failed directory, because the kernel may have dropped pages that it could not write.
func UnmarkBoot(dir string) error {
	if err := os.Remove(filepath.Join(dir, bootFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readBootMark reads a mark. ok is false if the mark is missing, corrupt or in a newer format.
func readBootMark(path string) (m bootMark, ok bool) {
	version, payload, err := disk.ReadSealed(path, bootMagic, metaBytesMax)
	if err != nil || version != bootFormat || json.Unmarshal(payload, &m) != nil {
		return bootMark{}, false
	}
	return m, m.BrokerEpoch >= 0
}

// changedNs returns a file's ctime. Programs cannot set it, so copying the file always changes it.
func changedNs(path string) (int64, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0, fmt.Errorf("stat %s: %w", path, err)
	}
	return unix.TimespecToNsec(st.Ctim), nil
}
