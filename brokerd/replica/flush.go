package replica

import (
	"fmt"
	"sync"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// flusher syncs each append before it is acknowledged, if this broker has the partition's only replica. Kafka relies on
// replication for durability, so with one replica a power cut loses acknowledged records there (ADR 0008).
//
// Concurrent appends share one fsync (group commit). The high watermark stops at the synced offset, so consumers never
// read a record that a power cut could remove.
type flusher struct {
	mu sync.Mutex
	// mu guards the following.
	log     *partlog.Log
	batches bool          // whether each append is synced before it is acknowledged
	end     int64         // all offsets below it are on disk; valid only if batches is true
	running chan struct{} // closed when the current sync ends; nil if there is no sync in progress
	err     error         // the error of a failed sync
}

// reset starts a leader epoch. If batches is true, it syncs the log, so that the existing records become readable.
func (f *flusher) reset(log *partlog.Log, batches bool) error {
	end := log.EndOffset()
	if batches {
		if err := log.Flush(); err != nil {
			return fmt.Errorf("flush before leading: %w", err)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log, f.batches, f.end, f.err = log, batches, end, nil
	return nil
}

// stop turns off syncing, because the partition now has other replicas.
func (f *flusher) stop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.batches = false
}

// durable returns the synced end offset, and whether that offset limits the high watermark.
func (f *flusher) durable() (end int64, only bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.end, f.batches
}

// flush waits until all offsets below end are on disk. It returns immediately if syncing is off. A sync that is already
// running may have started before the caller's append, so flush checks again afterwards.
func (f *flusher) flush(end int64) error {
	for {
		f.mu.Lock()
		if !f.batches || f.end >= end || f.err != nil {
			err := f.err
			f.mu.Unlock()
			return err
		}
		running := f.running
		if running == nil {
			f.running = make(chan struct{})
		}
		log := f.log
		f.mu.Unlock()
		if running != nil {
			<-running
			continue
		}
		f.run(log)
	}
}

// run syncs once for all waiting appends. A failed fsync is not retried: the kernel may have dropped the dirty pages,
// and a second fsync would then report success.
//
// run reads the end offset before the sync. An append that arrives during the sync may not be covered by it.
func (f *flusher) run(log *partlog.Log) {
	end := log.EndOffset()
	err := log.Flush()
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.err = fmt.Errorf("flush: %w: %w", ErrStorage, err)
	} else {
		f.end = max(f.end, end)
	}
	close(f.running)
	f.running = nil
}
