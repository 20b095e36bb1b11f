package logdir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/vfs"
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

// WriteCleanStop writes the marker. All other data must already be synced.
func WriteCleanStop(dir string, epoch int64) error {
	payload, err := json.Marshal(cleanStop{BrokerEpoch: epoch})
	if err != nil {
		return fmt.Errorf("encode the clean stop marker: %w", err)
	}
	if err := disk.WriteSealed(filepath.Join(dir, cleanFile), cleanMagic, cleanFormat, payload); err != nil {
		return fmt.Errorf("write the clean stop marker: %w", err)
	}
	return nil
}

// LastStop says how the previous process ended. With it, the broker claims that its logs are complete.
type LastStop struct {
	// CleanEpoch is the broker epoch of that process if it stopped cleanly, else -1.
	CleanEpoch int64
	// IntactSince is the broker epoch since which the logs have lost no write, or UnknownEpoch.
	IntactSince int64
}

// CheckLastStop reads the boot marks and consumes the clean-stop markers. Call it before any log is written.
//
// Both say only how the last process ended. A log that has lost records since then is reported after its recovery; see
// replica.Manager.CutsRecorded.
func (ds *Set) CheckLastStop(bootID string, logFS vfs.FS, logger hclog.Logger) (stop LastStop, err error) {
	ds.distrustCopies(logFS, logger)
	if stop.IntactSince, err = ds.checkBootMarks(bootID); err != nil {
		return stop, err
	}
	stop.CleanEpoch, err = ds.consumeCleanStops()
	// Without a checkpoint, a missing log looks like a new one.
	// The stop then counts as a crash, so that logs are compared.
	unchecked := func(d *Dir) bool { return !d.fresh && !replica.HasCheckpoint(d.Path) }
	if stop.CleanEpoch >= 0 && stop.IntactSince != UnknownEpoch && slices.ContainsFunc(ds.Online(), unchecked) {
		stop.CleanEpoch = -1
	}
	return stop, err
}

// consumeCleanStops reads and removes the clean-stop markers, and returns their broker epoch. It returns -1 if the
// markers differ or a directory is offline. Fresh directories are ignored. A directory goes offline if its marker
// cannot be removed.
func (ds *Set) consumeCleanStops() (int64, error) {
	epoch, agreed := int64(-1), true
	for i, d := range slices.DeleteFunc(ds.Online(), func(d *Dir) bool { return d.fresh }) {
		e, err := consumeCleanStop(d.Path)
		if err != nil {
			d.Failed = err
		}
		agreed = agreed && (i == 0 || e == epoch)
		epoch = e
	}
	if err := ds.check(); err != nil {
		return -1, err
	}
	if !agreed || len(ds.Online()) < len(ds.List) {
		return -1, nil
	}
	return epoch, nil
}
