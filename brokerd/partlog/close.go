package partlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/brokerd/vfs"
)

// Close flushes the log and marks it clean, so that the next Open can skip recovery. Reads in progress finish, and
// later operations return ErrClosed. If the log has failed, Close does not mark it clean and returns the failure.
func (l *Log) Close() error {
	defer l.endCleaning()()
	l.disk.lock()
	defer l.disk.unlock()
	if l.closed.Load() {
		return nil
	}
	err := l.flushAndMarkClean()
	return errors.Join(err, l.closeFiles())
}

// Abandon closes the log without writing anything, as if the process had crashed. Use it when the disk has failed.
func (l *Log) Abandon() error {
	if err := l.closeFiles(); err != nil {
		return fmt.Errorf("abandon %s: %w", l.dir, err)
	}
	return nil
}

// endCleaning stops a running compaction and blocks new ones until release is called.
//
// The compaction checks l.ending before it reads each batch. Call endCleaning before acquiring l.disk: a compaction
// needs that lock to replace a segment, so the other order could deadlock.
func (l *Log) endCleaning() (release func()) {
	l.ending.Store(true)
	l.cleaner.lock()
	return l.cleaner.unlock
}

// flushAndMarkClean flushes the records, saves all other files, and writes the clean mark last. l.disk must be held.
func (l *Log) flushAndMarkClean() error {
	l.writer.lock()
	err := l.writable()
	l.writer.unlock()
	if err != nil || l.untouched.Load() {
		return err
	}
	if err := l.flush(); err != nil {
		return err
	}
	l.writer.lock()
	defer l.writer.unlock()
	if l.flushed.Load() < l.next {
		// An append arrived during the flush. Sync again, this time with appends blocked.
		v := l.view.Load()
		if err := l.syncSegments(v.segments, sizesOf(v.segments)); err != nil {
			return l.fail("flush", err)
		}
		l.flushed.Store(l.next)
	}
	if err := errors.Join(l.dropJournalMark(), l.saveAll()); err != nil {
		return fmt.Errorf("close %s: %w", l.dir, err)
	}
	// Set closed before releasing l.writer, so that no append follows the clean mark.
	l.closed.Store(true)
	return nil
}

// saveAll writes the indexes, the producer snapshot, the epochs and the clean mark. l.disk and l.writer must be held.
func (l *Log) saveAll() error {
	if l.blank {
		if err := unlessNoSpace(l.createFiles()); err != nil || l.blank {
			return err
		}
	}
	v := l.view.Load()
	for _, s := range v.segments {
		if err := unlessNoSpace(s.saveIndex(true)); err != nil {
			return err
		}
	}
	if err := unlessNoSpace(l.saveSnapshot(l.producers.encode(l.next))); err != nil {
		return err
	}
	return l.writeMeta(l.currentMeta(true), v.epochs)
}

// closeFiles marks the log as closed and closes all files.
func (l *Log) closeFiles() error {
	l.writer.lock()
	defer l.writer.unlock()
	l.closed.Store(true)
	var err error
	for _, s := range l.view.Load().segments {
		err = errors.Join(err, s.close())
	}
	return err
}

// bulkWorkers is the number of goroutines that write files in PrepareClose.
const bulkWorkers = 8

// PrepareClose does the disk work of Close for many logs at once. Close needs up to nine fsyncs for each changed log,
// which takes over 30 s for 10,000 logs. PrepareClose needs three syncs for each file system.
//
// It skips a file system with fewer than minLogs changed logs, because a sync of a file system also waits for the
// writes of other programs. It also skips logs whose FS is not a BulkSyncer. The caller must still call Close on every
// log: Close does the work for skipped logs, and returns any error that occurred here.
func PrepareClose(logs []*Log, minLogs int) {
	byDevice := map[uint64][]*closingLog{}
	for _, l := range logs {
		syncer, ok := l.opts.FS.(vfs.BulkSyncer)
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
	syncer vfs.BulkSyncer
	// inPlace is true if partition.meta and leader-epochs are overwritten, and false if they are staged and renamed.
	inPlace bool
	// skipped is true if the disk had no space for the log's files. Close then does the work.
	skipped bool
}

// prepareDevice marks the logs of one file system clean. A power cut can keep any subset of the writes since the last
// sync, so each step may rely only on the steps before it. For example, if partition.meta were written together with
// leader-epochs, the next Open could trust a clean mark next to an outdated epoch history.
//
//	power cut during   the next Open finds
//	stageFiles         temporary files, which it deletes, and the old small files
//	writeFiles         all records; old, new or damaged small files; and the old partition.meta
//	markClean          all records, the new small files, and the old, new or damaged partition.meta
//
// It overwrites most files in place, because a new file and a rename cost several times as much. Open rebuilds a
// damaged file from the records.
//
// Every log stays locked through all steps, so that no append makes the files outdated.
func prepareDevice(logs []*closingLog) {
	for _, l := range logs {
		defer l.endCleaning()()
		defer l.exclusive()()
	}
	for _, step := range []func(*closingLog) error{(*closingLog).stageFiles, (*closingLog).writeFiles, (*closingLog).markClean} {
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

// stageFiles writes partition.meta and leader-epochs under temporary names, unless damage to them would be harmless.
// Without them, recovery scans the whole log, and takes the log start offset from the name of the first segment.
func (l *closingLog) stageFiles() error {
	v := l.view.Load()
	l.epochsUnsaved = l.epochsUnsaved || !slices.Equal(v.epochs, l.epochsSaved)
	if l.inPlace = v.start == v.segments[0].base && l.SizeBytes() <= checkpointBytes; l.inPlace {
		return nil
	}
	if l.epochsUnsaved {
		if err := writeTmp(l.opts.FS, filepath.Join(l.dir, epochsName+tmpSuffix),
			sealEnvelope(epochsMagic, v.epochs.encode()), false); err != nil {
			return err
		}
	}
	return writeTmp(l.opts.FS, filepath.Join(l.dir, metaName+tmpSuffix), l.cleanMeta(), false)
}

// writeFiles checks that the records reached the disk, and writes the files that describe them.
func (l *closingLog) writeFiles() error {
	v := l.view.Load()
	for _, s := range v.segments {
		if s.synced < s.size.Load() {
			if err := s.withFile(l.syncer.WritebackError); err != nil {
				return err
			}
		}
	}
	if err := l.dropJournalMark(); err != nil {
		return err
	}
	if !l.tiny() {
		if err := l.writeState(); err != nil {
			return err
		}
	}
	if !l.epochsUnsaved {
		return nil
	}
	return l.put(epochsName, sealEnvelope(epochsMagic, v.epochs.encode()))
}

// put replaces one of the files that stageFiles has decided about.
func (l *closingLog) put(file string, raw []byte) error {
	name := filepath.Join(l.dir, file)
	if l.inPlace {
		return overwrite(l.opts.FS, name, raw)
	}
	return noSpace(l.opts.FS.Rename(name+tmpSuffix, name))
}

// tiny reports whether the log has at most one index interval of records, from offset 0 on and without transactions.
// Open then rebuilds the index and the producers faster than it could read their files.
func (l *closingLog) tiny() bool {
	s := l.view.Load().active()
	return s.base == 0 && s.size.Load() <= int64(l.opts.IndexIntervalBytes) && !s.transactional.Load()
}

// writeState writes the indexes that are in memory, and the producer snapshot.
func (l *closingLog) writeState() (err error) {
	write := func(name string, raw []byte) {
		if err == nil {
			err = overwrite(l.opts.FS, name, raw)
		}
	}
	for _, s := range l.view.Load().segments {
		s.savedBytes = 0
		if x := s.unsavedAborts(); x != nil {
			write(segmentFile(l.dir, s.base, abortedSuffix), sealEnvelope(abortedMagic, x.encode(s.base, s.size.Load())))
		}
		if s.index.Load() != nil {
			x, head := s.currentIndex()
			write(segmentFile(l.dir, s.base, indexSuffix), sealEnvelope(indexMagic, x.encode(head)))
		}
	}
	// An intact snapshot stays. It may be the only trace of deleted batches, so it cannot be rebuilt.
	if _, unusable := readSnapshot(l.opts.FS, l.dir, l.next, l.opts.MaxProducers); unusable != nil {
		write(snapshotName(l.dir, l.next), l.producers.encode(l.next).sealed())
	}
	return err
}

// cleanMeta returns partition.meta with the clean mark.
func (l *closingLog) cleanMeta() []byte {
	m := l.currentMeta(true)
	m.recoveryPoint = l.next
	return sealEnvelope(metaMagic, m.encode())
}

// markClean sets the clean mark.
func (l *closingLog) markClean() error {
	if err := l.put(metaName, l.cleanMeta()); err != nil || l.tiny() {
		return err
	}
	return l.pruneSnapshots()
}

// finish records that everything is on disk. The log is then in the same state as after a clean Open.
func (l *closingLog) finish() error {
	v := l.view.Load()
	for _, s := range v.segments {
		s.synced, s.fresh = s.size.Load(), s.log.Missing()
	}
	l.flushed.Store(l.next)
	l.savedPoint, l.epochsSaved, l.epochsUnsaved, l.foundSynced = l.next, v.epochs, false, true
	l.untouched.Store(true)
	return nil
}
