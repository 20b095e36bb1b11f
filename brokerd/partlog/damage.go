package partlog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/brokerd/vfs"
	"github.com/skiffmq/skiff/internal/disk"
)

const (
	// DamagedName is the file that keeps a Damage over a restart.
	DamagedName  = "damaged"
	damagedMagic = "SKDM"
	// cutName is the cut mark, an empty file. Recovery creates it before it removes anything, so a second crash cannot
	// make the log look whole. The caller removes it once no election relies on this log.
	cutName = "cut"
)

// Damage is an offset that cannot be read from this disk.
type Damage struct {
	Offset int64
	Err    error
}

// Error implements error.
func (d *Damage) Error() string { return fmt.Sprintf("damaged at offset %d: %v", d.Offset, d.Err) }

// Unwrap returns the cause.
func (d *Damage) Unwrap() error { return d.Err }

// Save durably stores d in the log directory dir, where Open finds it. A nil fsys is OSFS.
func (d *Damage) Save(fsys vfs.FS, dir string) error {
	body := append(binary.BigEndian.AppendUint64(nil, uint64(d.Offset)), d.Err.Error()...)
	return writeSmallFile(cmp.Or[vfs.FS](fsys, vfs.OSFS{}), filepath.Join(dir, DamagedName), damagedMagic, body, true)
}

// loadDamage sets Recovered.Damage, or removes the file if the log no longer has that offset. It also removes an
// invalid file, because the next read finds the damage again.
func (l *Log) loadDamage() error {
	name := filepath.Join(l.dir, DamagedName)
	body, err := readSmallFile(l.opts.FS, name, damagedMagic)
	if err != nil && !errors.Is(err, disk.ErrDamaged) {
		return err
	}
	if len(body) >= 8 {
		offset := int64(binary.BigEndian.Uint64(body))
		if offset >= l.StartOffset() && (offset < l.next || offset == l.StartOffset() && offset > 0) {
			l.recovered.Damage = &Damage{offset, errors.New(string(body[8:]))}
			return nil
		}
	}
	return l.ForgetDamage()
}

// ForgetDamage removes the file of Damage.Save.
func (l *Log) ForgetDamage() error { return removeFile(l.opts.FS, filepath.Join(l.dir, DamagedName)) }

// Cut reports whether the log has the cut mark.
func (l *Log) Cut() bool { return l.wasCut.Load() }

// SetCut creates or removes the cut mark. Without space the mark is only in memory, because a broker must start to free
// space. The removal is not synced: a mark that returns only makes one election compare the logs.
func (l *Log) SetCut(cut bool) error {
	if l.wasCut.Swap(cut) == cut {
		return nil
	}
	if !cut {
		return removeFile(l.opts.FS, filepath.Join(l.dir, cutName))
	}
	if err := l.createEmpty(cutName); err != nil {
		return unlessNoSpace(err)
	}
	return l.opts.FS.SyncDir(l.dir)
}

// Verify reads the batches with the offsets from from up to to, as far as they are in one segment. It returns a *Damage
// for the first invalid one. It ignores offsets outside the log.
func (l *Log) Verify(from, to int64) error {
	return l.readConsistent(func(v *view, end int64) error {
		return v.visitVerified(from, min(to, end),
			func(vfs.File, recordbatch.Header, int64) (bool, error) { return true, nil })
	})
}

// visitVerified is like segment.visit from the batch that contains offset, up to end. It returns a *Damage for an
// invalid batch.
func (v *view) visitVerified(offset, end int64, visitor func(file vfs.File, h recordbatch.Header, position int64) (more bool, err error)) error {
	if offset = max(offset, v.start); offset >= end {
		return nil
	}
	s := v.containing(offset)
	window := scanWindows.Get().(*[]byte)
	defer scanWindows.Put(window)
	err := s.withFile(func(file vfs.File) error {
		h, w, err := s.walkTo(file, (*window)[:seekWindowBytes], offset)
		if err != nil {
			return err
		}
		w.window = *window
		for offset = h.BaseOffset; err == nil; h, err = w.header() {
			if err := cmp.Or(v.checkPosition(h, offset), w.checkCRC(h)); err != nil {
				return err
			}
			if more, err := visitor(file, h, w.position); err != nil || !more {
				return err
			}
			w.skip(h)
			if offset = h.NextOffset(); offset >= end {
				return nil // v may lack the leader epochs of later batches
			}
		}
		return err
	})
	if errors.Is(err, ErrCorruptBatch) {
		return &Damage{max(offset, v.start), err}
	} else if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// checkPosition verifies the two fields of a batch that its checksum does not cover.
func (v *view) checkPosition(h recordbatch.Header, offset int64) error {
	i, _ := slices.BinarySearchFunc(v.epochs, offset+1, func(e epochEntry, o int64) int { return cmp.Compare(e.startOffset, o) })
	if i > 0 && h.LeaderEpoch != v.epochs[i-1].epoch {
		return fmt.Errorf("%w: batch at offset %d has leader epoch %d, expected %d",
			ErrCorruptBatch, offset, h.LeaderEpoch, v.epochs[i-1].epoch)
	}
	return checkBase(h, offset)
}

// suspect calls Options.Suspect if err is ErrCorruptBatch. It returns err.
func (o *Options) suspect(offset int64, err error) error {
	if o.Suspect != nil && errors.Is(err, ErrCorruptBatch) {
		o.Suspect(o.TopicID, o.Partition, offset)
	}
	return err
}

// checkInScan verifies the checksum of a batch that a scan can pass. A wrong one is only reported, because the log may
// be the only copy of the later batches.
func (o *Options) checkInScan(w *walker, h recordbatch.Header) error {
	if err := o.suspect(h.BaseOffset, w.checkCRC(h)); !errors.Is(err, ErrCorruptBatch) {
		return err
	}
	return nil
}
