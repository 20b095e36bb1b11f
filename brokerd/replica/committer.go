package replica

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// flushersMax is how many logs of one directory are flushed at the same time. The file system combines concurrent
	// syncs into one flush of the disk's cache. Each sync occupies a thread.
	flushersMax = 64
	// roundWaitMax is how long the next round waits for the last syncs of a round. One log with much unflushed data must
	// not delay the others for longer.
	roundWaitMax = 20 * time.Millisecond
	// restShare and restMax set the pause after a round of more than flushersMax logs: a third of its duration. The
	// fetches and requests that the round has released then join the next round, instead of needing one more.
	restShare = 3
	restMax   = 100 * time.Millisecond
)

// committer flushes the logs of one directory in rounds (ADR 0008). A round takes all logs that have asked for a flush.
// The appends that arrive meanwhile share the next round, so a slower disk gets larger writes.
//
// A round first starts the writes of all its logs, and then syncs them. The file system can then record all their new
// sizes in one commit of its journal. For 1,000 small appends on XFS, that halves the time.
//
// Each directory has its own committer, so a slow disk does not delay the others.
type committer struct {
	counters *counters
	// flushers has an element for each running flush.
	flushers chan struct{}
	running  sync.WaitGroup
	stopped  atomic.Bool

	mu sync.Mutex
	// mu guards the following. It is acquired while Partition.mu is held.
	//
	// queue holds a partition at most once; see flushState.queued.
	queue []*Partition
	// active is true while a goroutine runs rounds.
	active bool
}

// add queues a flush of p. It does not block.
func (c *committer) add(p *Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped.Load() {
		return
	}
	c.queue = append(c.queue, p)
	if !c.active {
		c.active = true
		c.running.Go(c.run)
	}
}

// run flushes logs until the queue is empty.
func (c *committer) run() {
	for round := c.next(); len(round) > 0; round = c.next() {
		begun := time.Now()
		if len(round) > 1 {
			for _, p := range round {
				p.startFlush()
			}
		}
		c.flushAll(round)
		if len(round) > flushersMax {
			time.Sleep(min(time.Since(begun)/restShare, restMax))
		}
	}
}

// flushAll flushes the logs. It returns when all are done, or roundWaitMax after the last one has begun.
func (c *committer) flushAll(round []*Partition) {
	var left atomic.Int64
	left.Store(int64(len(round)))
	done := make(chan struct{})
	for _, p := range round {
		if c.stopped.Load() {
			return
		}
		c.flushers <- struct{}{}
		c.running.Go(func() {
			begun := time.Now()
			p.flush()
			c.counters.flushes.Add(1)
			c.counters.flushNanos.Add(int64(time.Since(begun)))
			<-c.flushers
			if left.Add(-1) == 0 {
				close(done)
			}
		})
	}
	select {
	case <-done:
	case <-time.After(roundWaitMax):
	}
}

// next empties the queue and returns its partitions. If it was empty, the caller must exit.
func (c *committer) next() []*Partition {
	c.mu.Lock()
	defer c.mu.Unlock()
	round := c.queue
	c.queue, c.active = nil, len(round) > 0
	return round
}

// stop discards the queue and waits for the running flushes.
func (c *committer) stop() {
	c.mu.Lock()
	c.stopped.Store(true)
	c.queue = nil
	c.mu.Unlock()
	c.running.Wait()
}
