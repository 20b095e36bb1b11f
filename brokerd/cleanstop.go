package brokerd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/stray"
	"github.com/skiffmq/skiff/internal/disk"
)

// cleanStop is the marker that a broker writes at the end of a clean shutdown.
type cleanStop struct {
	// BrokerEpoch is the epoch at the time of the shutdown.
	BrokerEpoch int64 `json:"broker_epoch"`
}

// readCleanStop returns the marker's broker epoch, or -1 if the marker is missing or unreadable.
func readCleanStop(dir string) int64 {
	version, payload, err := disk.ReadSealed(filepath.Join(dir, cleanFile), cleanMagic, metaBytesMax)
	var c cleanStop
	if err != nil || version != cleanFormat || json.Unmarshal(payload, &c) != nil {
		return -1
	}
	return c.BrokerEpoch
}

// consumeCleanStop is like readCleanStop, but also removes the marker so that a later crash does not look clean.
func consumeCleanStop(dir string) (int64, error) {
	epoch := readCleanStop(dir)
	if err := os.Remove(filepath.Join(dir, cleanFile)); errors.Is(err, fs.ErrNotExist) {
		return -1, nil
	} else if err != nil {
		return -1, fmt.Errorf("remove the clean stop marker: %w", err)
	}
	if err := disk.SyncDir(dir); err != nil {
		return -1, fmt.Errorf("remove the clean stop marker: %w", err)
	}
	return epoch, nil
}

// writeCleanStop writes the marker. All other data must already be synced.
func writeCleanStop(dir string, epoch int64) error {
	payload, err := json.Marshal(cleanStop{BrokerEpoch: epoch})
	if err != nil {
		return fmt.Errorf("encode the clean stop marker: %w", err)
	}
	if err := disk.WriteSealed(filepath.Join(dir, cleanFile), cleanMagic, cleanFormat, payload); err != nil {
		return fmt.Errorf("write the clean stop marker: %w", err)
	}
	return nil
}

// checkLastStop sets previousEpoch and intactSince, with which the broker claims that its logs are complete.
//
// Both markers say only how the last process ended. A log that has lost records since then is reported after its
// recovery; see replica.Manager.CutsRecorded.
func (b *Broker) checkLastStop() (err error) {
	b.directories.distrustCopies(b.cfg.LogFS, b.logger)
	if b.intactSince, err = b.directories.checkBootMarks(b.cfg.BootID); err != nil {
		return err
	}
	b.previousEpoch, err = b.directories.consumeCleanStops()
	// Without a checkpoint, a missing log looks like a new one. The stop then counts as a crash, so that logs are compared.
	unchecked := func(d *directory) bool { return !d.fresh && !replica.HasCheckpoint(d.path) }
	if b.previousEpoch >= 0 && b.intactSince != unknownEpoch && slices.ContainsFunc(b.directories.online(), unchecked) {
		b.previousEpoch = -1
	}
	return err
}

// consumeCleanStops reads and removes the clean-stop markers, and returns their broker epoch. It returns -1 if the
// markers differ or a directory is offline. Fresh directories are ignored. A directory goes offline if its marker
// cannot be removed.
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
		if err := writeCleanStop(d.Path, epoch); disk.IsFull(err) {
			b.logger.Warn("no space for the clean stop marker; a reboot will be treated as a power failure", "dir", d.Path)
		} else if err != nil {
			return err
		}
	}
	return nil
}
