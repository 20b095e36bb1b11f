package partlog

import (
	"errors"
	"path/filepath"
	"slices"
	"sync"
)

// bulkWorkers is the number of goroutines that write and rename files in PrepareClose.
const bulkWorkers = 8

// BulkSyncer is an FS that can sync a whole file system with one call.
type BulkSyncer interface {
	// Device identifies the file system of dir. It returns false if SyncDevice is not reliable there.
	Device(dir string) (id uint64, ok bool)
	// SyncDevice makes all data and all names on the file system of dir durable.
	SyncDevice(dir string) error
	// WritebackError returns an error if the kernel has failed to write some of the file's data to disk.
	WritebackError(file File) error
}

// PrepareClose does the disk work of Close for many logs at once. Close needs up to nine fsyncs for each changed log,
// which takes over 30 s for 10,000 logs. PrepareClose needs three syncs for each file system.
//
// It skips a file system with fewer than minLogs changed logs, because a sync of a file system also waits for the writes
// of other programs. It also skips logs whose FS is not a BulkSyncer. The caller must still call Close on every log:
// Close does the work for skipped logs, and returns any error that occurred here.
func PrepareClose(logs []*Log, minLogs int) {
	byDevice := map[uint64][]*closingLog{}
	for _, l := range logs {
		syncer, ok := l.opts.FS.(BulkSyncer)
		if !ok || l.untouched.Load() {
			continue
		}
		if device, ok := syncer.Device(l.dir); ok {
			byDevice[device] = append(byDevice[device], &closingLog{Log: l, syncer: syncer})
		}
	}
	var devices sync.WaitGroup
	for _, group := range byDevice {
		if len(group) >= minLogs {
			devices.Go(func() { prepareDevice(group) })
		}
	}
	devices.Wait()
}

// closingLog is a log during PrepareClose.
type closingLog struct {
	*Log
	syncer BulkSyncer
	// staged lists the files, except partition.meta, that were written under their temporary names.
	staged []string
	// skipped is true if the disk had no space for those files. Close then does the work.
	skipped bool
}

// prepareDevice marks the logs of one file system clean. A power cut can keep any subset of the writes since the last
// sync, so each step may rely only on the steps before it. For example, if partition.meta were renamed together with
// leader-epochs, the next Open could trust a clean mark next to an outdated epoch history.
//
//	power cut during   the next Open finds
//	stageFiles         temporary files, which it deletes, and the old partition.meta
//	renameFiles        all records, old or new small files, and the old partition.meta
//	renameMeta         all records, the new small files, and the old or new partition.meta
//
// Every log stays locked through all three steps, so that no append makes the staged files outdated.
func prepareDevice(logs []*closingLog) {
	for _, l := range logs {
		defer l.endCleaning()()
		defer l.exclusive()()
	}
	for _, step := range []func(*closingLog) error{(*closingLog).stageFiles, (*closingLog).renameFiles, (*closingLog).renameMeta} {
		forEachWritable(logs, step)
		if err := logs[0].syncer.SyncDevice(logs[0].dir); err != nil {
			forEachWritable(logs, func(*closingLog) error { return err })
			return
		}
	}
	forEachWritable(logs, (*closingLog).finish)
}

// forEachWritable runs step on the logs that are open and have not failed. An error other than ErrNoSpace fails the
// log.
func forEachWritable(logs []*closingLog, step func(*closingLog) error) {
	var workers sync.WaitGroup
	for share := range slices.Chunk(logs, len(logs)/bulkWorkers+1) {
		workers.Go(func() {
			for _, l := range share {
				if l.skipped || l.writable() != nil {
					continue
				}
				err := step(l)
				if l.skipped = errors.Is(err, ErrNoSpace); err != nil && !l.skipped {
					_ = l.fail("close", err) // Close returns it
				}
			}
		})
	}
	workers.Wait()
}

// stageFiles writes the same files as Close, but under temporary names, which Open deletes.
func (l *closingLog) stageFiles() (err error) {
	stage := func(name string, raw []byte) {
		if err == nil {
			err = writeTmp(l.opts.FS, name+tmpSuffix, raw, false)
			l.staged = append(l.staged, name)
		}
	}
	v := l.view.Load()
	for _, s := range v.segments {
		s.savedBytes = 0
		if s.index.Load() != nil {
			offsets, times := encodeIndex(s.currentIndex())
			stage(segmentFile(l.dir, s.base, indexSuffix), offsets)
			stage(segmentFile(l.dir, s.base, timeIndexSuffix), times)
		}
		if x := s.unsavedAborts(); x != nil {
			stage(segmentFile(l.dir, s.base, abortedSuffix), sealEnvelope(abortedMagic, x.encode(s.base, s.size.Load())))
		}
	}
	stage(snapshotName(l.dir, l.next), l.producers.encode(l.next).sealed())
	if l.epochsUnsaved || !slices.Equal(v.epochs, l.epochsSaved) {
		stage(filepath.Join(l.dir, epochsName), sealEnvelope(epochsMagic, v.epochs.encode()))
	}
	if err != nil {
		return err
	}
	m := l.currentMeta(true)
	m.recoveryPoint = l.next
	return writeTmp(l.opts.FS, filepath.Join(l.dir, metaName+tmpSuffix), sealEnvelope(metaMagic, m.encode()), false)
}

// renameFiles checks that the records reached the disk, and gives the files that describe them their final names.
func (l *closingLog) renameFiles() error {
	for _, s := range l.view.Load().segments {
		if s.synced < s.size.Load() {
			if err := s.withFile(l.syncer.WritebackError); err != nil {
				return err
			}
		}
	}
	for _, name := range l.staged {
		if err := l.opts.FS.Rename(name+tmpSuffix, name); err != nil {
			return noSpace(err)
		}
	}
	return nil
}

// renameMeta sets the clean mark.
func (l *closingLog) renameMeta() error {
	name := filepath.Join(l.dir, metaName)
	if err := l.opts.FS.Rename(name+tmpSuffix, name); err != nil {
		return noSpace(err)
	}
	return l.pruneSnapshots()
}

// finish records that everything is on disk. The log is then in the same state as after a clean Open.
func (l *closingLog) finish() error {
	v := l.view.Load()
	for _, s := range v.segments {
		s.synced, s.fresh = s.size.Load(), s.log.missing()
	}
	l.flushed.Store(l.next)
	l.end.Store(l.next)
	l.savedPoint, l.epochsSaved, l.epochsUnsaved, l.foundSynced = l.next, v.epochs, false, true
	l.untouched.Store(true)
	return nil
}
