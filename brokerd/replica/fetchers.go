package replica

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/wire"
)

// lane is a kind of partition that has its own fetcher for each leader. The other partitions then wait neither for the
// syncs of durable partitions, nor for the large responses of copies.
type lane uint8

const (
	laneOrdinary lane = iota
	laneDurable
	laneCopies
)

func (t *throttles) laneOf(p *Partition) lane {
	if _, paced := t.pacedHere(p); paced {
		return laneCopies
	}
	if p.waitsForDisk() {
		return laneDurable
	}
	return laneOrdinary
}

// source identifies a fetcher.
type source struct {
	leader int32
	lane   lane
}

// fetcherConfig is what the fetchers use of their broker. Its fields never change.
type fetcherConfig struct {
	self        int32
	brokerEpoch func() int64
	// listener, dial, security, waitMax and memory are from Config.
	listener string
	dial     func(ctx context.Context, address string) (net.Conn, error)
	security wire.Security
	waitMax  time.Duration
	memory   int64
	// fetchWait returns waitMax, or less if the broker's session is short.
	fetchWait func() time.Duration
	// oneDirectory is true if the broker has a single log directory. spaceChanges is space.changes of all of them.
	oneDirectory bool
	spaceChanges *atomic.Int64
	// purgeSoon has a saved tail listed.
	purgeSoon func()

	images     *images
	partitions *partitionSet
	throttles  *throttles
	counters   *counters
	logger     hclog.Logger
}

// fetchers manages up to three fetchers for each broker that this broker replicates from.
type fetchers struct {
	cfg     *fetcherConfig
	ctx     context.Context //nolint:containedctx // it controls the lifetime of the fetchers
	running sync.WaitGroup

	mu sync.Mutex
	// mu guards the following.
	bySource    map[source]*fetcher
	byPartition map[fsm.PartitionID]*fetcher
}

func newFetchers(ctx context.Context, cfg *fetcherConfig) *fetchers {
	return &fetchers{cfg: cfg, ctx: ctx, bySource: map[source]*fetcher{}, byPartition: map[fsm.PartitionID]*fetcher{}}
}

// assign adds a partition to the leader's fetcher, and starts the fetcher if necessary. Call notify after the last
// assign, so that a large delta ends each long poll only once.
func (fs *fetchers) assign(p *Partition, leader, leaderEpoch int32) {
	from := source{leader: leader, lane: fs.cfg.throttles.laneOf(p)}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.add(p, from, leaderEpoch)
}

// add implements assign. mu must be held.
func (fs *fetchers) add(p *Partition, from source, leaderEpoch int32) {
	f, ok := fs.bySource[from]
	if !ok {
		f = newFetcher(fs, from.leader)
		f.lane = from.lane
		fs.bySource[from] = f
		ctx, cancel := context.WithCancel(fs.ctx)
		f.cancel = cancel
		fs.running.Go(func() { f.run(ctx) })
	}
	f.add(p, leaderEpoch)
	fs.byPartition[p.id] = f
}

// handOver moves partitions from f to the fetchers of their lanes, unless they were released meanwhile.
//
// Only f calls it, between two requests. With a fetch of each fetcher in flight, a late response could truncate records
// that the other one has already acknowledged.
func (fs *fetchers) handOver(f *fetcher, list []*assignment) {
	for _, a := range list {
		to := source{leader: f.leader, lane: fs.cfg.throttles.laneOf(a.p)}
		fs.mu.Lock()
		if f.holds(a) {
			fs.remove(a.p.id)
			fs.add(a.p, to, a.leaderEpoch)
		}
		fs.mu.Unlock()
	}
	fs.notify()
}

// release stops replicating a partition. It does not wait for a fetch in flight: applyFetch discards the response if
// the role has changed.
func (fs *fetchers) release(id fsm.PartitionID) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	fs.remove(id)
}

// remove implements release. mu must be held.
func (fs *fetchers) remove(id fsm.PartitionID) {
	if f, ok := fs.byPartition[id]; ok {
		f.remove(id)
		fs.cfg.throttles.copiesIn.release(copyID{id, fs.cfg.self})
		delete(fs.byPartition, id)
	}
}

// recheck makes the partition's fetcher check it before its next request.
func (fs *fetchers) recheck(id fsm.PartitionID) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if f, ok := fs.byPartition[id]; ok {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.markChanged(id)
	}
}

// notify wakes the fetchers that have new partitions, and stops those that have none left.
func (fs *fetchers) notify() {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for from, f := range fs.bySource {
		if f.update() == 0 {
			f.cancel()
			delete(fs.bySource, from)
		}
	}
}

// wait waits until all fetchers have exited. Their context must already be cancelled.
func (fs *fetchers) wait() { fs.running.Wait() }

// responseBytesMax returns each fetcher's share of Config.FetchMemory.
func (fs *fetchers) responseBytesMax() int32 {
	if fs.cfg.memory <= 0 {
		return fetchBytesMax
	}
	fs.mu.Lock()
	defer fs.mu.Unlock()
	return int32(min(fetchBytesMax, fs.cfg.memory/int64(max(len(fs.bySource), 1))))
}
