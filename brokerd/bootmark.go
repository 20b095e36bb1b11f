package brokerd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/fsm/disk"
)

// A killed process loses nothing that it has written: the bytes are in the operating system's cache. A power failure loses what
// was not flushed. Each log directory therefore has a mark with the boot id of the operating system and the broker epoch from
// which on all bytes are there (docs/formats/broker-meta.md). A broker that finds the mark of the present boot proves with it that
// only the process died, and the controller counts that as a clean stop.
const (
	bootFile   = "boot"
	bootMagic  = "SBBT"
	bootFormat = 1
)

// unknownEpoch is the broker epoch of a proof that there is not.
const unknownEpoch int64 = -1

// bootMark is the content of the file.
type bootMark struct {
	// BootID of the operating system that has run since the broker epoch.
	BootID string `json:"boot_id"`
	// BrokerEpoch from which on every written byte is in the directory.
	BrokerEpoch int64 `json:"broker_epoch"`
	// MetaChangedNs is the change time (ctime) of the directory's meta file. A directory that was copied back from a backup has
	// another one, and may lack records that were written after the backup.
	MetaChangedNs int64 `json:"meta_changed_ns"`
}

// checkBootMarks returns the broker epoch from which on the directories have every byte, unknownEpoch if one of them cannot prove
// it. It must run before the markers of a clean stop are removed, and before anything is written to a log: a mark that does not
// hold for this boot is removed, because the directory may come back to the machine that it names.
func (ds *directories) checkBootMarks(bootID string) (int64, error) {
	since := int64(0)
	for _, d := range ds.online() {
		if err := d.checkBootMark(bootID); err != nil {
			d.failed = err
			continue
		}
		if d.intactSince == unknownEpoch || since == unknownEpoch {
			since = unknownEpoch
			continue
		}
		since = max(since, d.intactSince)
	}
	if err := ds.check(); err != nil {
		return unknownEpoch, err
	}
	if len(ds.online()) < len(ds.list) {
		return unknownEpoch, nil
	}
	return since, nil
}

func (d *directory) checkBootMark(bootID string) error {
	d.intactSince = unknownEpoch
	path := filepath.Join(d.path, bootFile)
	if bootID != "" {
		changed, err := changedNs(d.meta.path)
		if err != nil {
			return err
		}
		if m, ok := readBootMark(path); ok && m.BootID == bootID && m.MetaChangedNs == changed {
			d.intactSince, d.markedNs = m.BrokerEpoch, changed
			return nil
		}
		if d.fresh {
			return d.markBoot(bootID, 0)
		}
		if epoch := readCleanStop(d.path); epoch >= 0 {
			return d.markBoot(bootID, epoch)
		}
	}
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("remove the mark of another boot: %w", err)
	}
	return disk.SyncDir(d.path)
}

// markBoots completes the marks after a registration: whatever this broker epoch writes is there until the operating system ends.
func (ds *directories) markBoots(bootID string, brokerEpoch int64) error {
	if bootID == "" {
		return nil
	}
	var err error
	for _, d := range ds.online() {
		changed, statErr := changedNs(d.meta.path)
		if statErr == nil && d.intactSince != unknownEpoch && d.markedNs == changed {
			continue
		}
		since := d.intactSince
		if since == unknownEpoch {
			since = brokerEpoch
		}
		err = errors.Join(err, d.markBoot(bootID, since))
	}
	return err
}

func (d *directory) markBoot(bootID string, brokerEpoch int64) error {
	changed, err := changedNs(d.meta.path)
	if err != nil {
		return err
	}
	payload, err := json.Marshal(bootMark{BootID: bootID, BrokerEpoch: brokerEpoch, MetaChangedNs: changed})
	if err != nil {
		return fmt.Errorf("encode the boot mark: %w", err)
	}
	if err := disk.WriteSealed(filepath.Join(d.path, bootFile), bootMagic, bootFormat, payload); err != nil {
		return fmt.Errorf("write the boot mark: %w", err)
	}
	d.intactSince, d.markedNs = brokerEpoch, changed
	return nil
}

// unmarkBoot removes the mark of a directory that failed: the operating system may have dropped bytes that it could not write. A full
// disk only refuses new ones.
func unmarkBoot(f replica.DirectoryFailure) error {
	if errors.Is(f.Err, unix.ENOSPC) || errors.Is(f.Err, unix.EDQUOT) {
		return nil
	}
	if err := os.Remove(filepath.Join(f.Path, bootFile)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// readBootMark reads a mark. One that is absent, damaged or of a newer format proves nothing.
func readBootMark(path string) (m bootMark, ok bool) {
	version, payload, err := disk.ReadSealed(path, bootMagic, metaBytesMax)
	if err != nil || version != bootFormat || json.Unmarshal(payload, &m) != nil {
		return bootMark{}, false
	}
	return m, m.BrokerEpoch >= 0
}

// changedNs is the time at which a file's data or attributes changed last. No program can set it, so a copy has another one.
func changedNs(path string) (int64, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return 0, fmt.Errorf("stat %s: %w", path, err)
	}
	return unix.TimespecToNsec(st.Ctim), nil
}
