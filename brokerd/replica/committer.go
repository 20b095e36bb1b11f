package replica

import (
	"sync"
	"time"
)

// flushersMax is how many logs of one directory are flushed at the same time. The file system combines concurrent
// syncs into one flush of the disk's cache. Each sync occupies a thread.
const flushersMax = 16

// committer flushes the logs of one directory in the order of their requests (ADR 0008). It needs no timer: the appends
// that arrive while a log waits for its turn share its fsync, so a slower disk gets larger writes.
//
// Each directory has its own committer, so a slow disk does not delay the others.
type committer struct {
	counters *counters
	running  sync.WaitGroup

	mu sync.Mutex
	// mu guards the following. It is acquired while Partition.mu is held.
	//
	// queue holds a partition at most once; see flushState.queued.
	queue    []*Partition
	flushers int
	stopped  bool
}

// add queues a flush of p. It does not block.
func (c *committer) add(p *Partition) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return
	}
	c.queue = append(c.queue, p)
	if c.flushers < flushersMax {
		c.flushers++
		c.running.Go(c.run)
	}
}

// run flushes logs until the queue is empty.
func (c *committer) run() {
	for p := c.next(); p != nil; p = c.next() {
		begun := time.Now()
		p.flush()
		c.counters.flushes.Add(1)
		c.counters.flushNanos.Add(int64(time.Since(begun)))
	}
}

// next removes the oldest partition from the queue. If there is none, it returns nil, and the caller must exit.
func (c *committer) next() *Partition {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.queue) == 0 {
		c.flushers--
		return nil
	}
	p := c.queue[0]
	c.queue[0], c.queue = nil, c.queue[1:]
	return p
}

// stop discards the queue and waits for the running flushes.
func (c *committer) stop() {
	c.mu.Lock()
	c.stopped, c.queue = true, nil
	c.mu.Unlock()
	c.running.Wait()
}
