package replica

import (
	"context"
	"sync"

	"github.com/skiffmq/skiff/fsm"
)

// fetchers manages one fetcher for each broker that this broker replicates from.
type fetchers struct {
	m       *Manager
	ctx     context.Context //nolint:containedctx // it controls the lifetime of the fetchers
	running sync.WaitGroup

	mu sync.Mutex
	// mu guards the following.
	byLeader    map[int32]*fetcher
	byPartition map[fsm.PartitionID]*fetcher
}

func newFetchers(ctx context.Context, m *Manager) *fetchers {
	return &fetchers{m: m, ctx: ctx, byLeader: map[int32]*fetcher{}, byPartition: map[fsm.PartitionID]*fetcher{}}
}

// assign adds a partition to the leader's fetcher, and starts the fetcher if necessary. Call notify after the last
// assign, so that a large delta interrupts each fetcher only once.
func (fs *fetchers) assign(p *Partition, leader, leaderEpoch int32) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	f, ok := fs.byLeader[leader]
	if !ok {
		f = newFetcher(fs.m, leader)
		fs.byLeader[leader] = f
		ctx, cancel := context.WithCancel(fs.ctx)
		f.cancel = cancel
		fs.running.Go(func() { f.run(ctx) })
	}
	f.add(p, leaderEpoch)
	fs.byPartition[p.id] = f
}

// release stops replicating a partition. It does not wait for a fetch in flight: applyFetch discards the response if
// the role has changed.
func (fs *fetchers) release(id fsm.PartitionID) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if f, ok := fs.byPartition[id]; ok {
		f.remove(id)
		delete(fs.byPartition, id)
	}
}

// notify wakes the fetchers that have new partitions, and stops those that have none left.
func (fs *fetchers) notify() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for leader, f := range fs.byLeader {
		if f.update() == 0 {
			f.cancel()
			delete(fs.byLeader, leader)
		}
	}
}

// wait waits until all fetchers have exited. Their context must already be cancelled.
func (fs *fetchers) wait() { fs.running.Wait() }

// responseBytesMax returns each fetcher's share of Config.FetchMemory.
func (fs *fetchers) responseBytesMax() int32 {
	if fs.m.cfg.FetchMemory <= 0 {
		return fetchBytesMax
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return int32(min(fetchBytesMax, fs.m.cfg.FetchMemory/int64(max(len(fs.byLeader), 1))))
}
