package replica

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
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

// committer makes the logs of one directory durable. Small appends share one write to the journal. The other logs
// get their own fsyncs, beside that:
//
//	add --> journaled: one frame, one fsync --> done
//	 |          | refused
//	 +--------> own: one fsync for each log --> done
//
// Each directory has its own committer, so a slow disk does not delay the others.
type committer struct {
	dir      *directory
	counters *counters
	// A partition is in at most one of the two; see flushState.queued.
	journaled, own rounds
	// flushers has an element for each running fsync of a log.
	flushers chan struct{}
}

func newCommitter(d *directory, counters *counters) *committer {
	c := &committer{dir: d, counters: counters, flushers: make(chan struct{}, flushersMax)}
	c.journaled.do, c.own.do = c.commit, c.flush
	return c
}

// add queues a flush of p. It does not block. p.mu must be held.
func (c *committer) add(p *Partition) {
	switch {
	case p.completeMarkDue():
		c.own.add(p)
	case c.dir.journal.usable():
		c.journaled.add(p)
	default:
		c.dir.journal.countFlush()
		c.refuse(p, partlog.RefusedNoJournal)
	}
}

func (c *committer) refuse(p *Partition, why partlog.Refusal) {
	c.counters.refusals[why].Add(1)
	c.own.add(p)
}

// commit writes the new records of a round to the journal.
func (c *committer) commit(round []*Partition) {
	logs := make([]*partlog.Log, len(round))
	for i, p := range round {
		p.beginFlush()
		logs[i] = p.log
	}
	taken, begun := len(round), c.dir.writes.Begin()
	err := c.dir.journal.Commit(logs, func(i int, why partlog.Refusal) {
		c.refuse(round[i], why)
		round[i], taken = nil, taken-1
	})
	c.dir.writes.End(begun)
	if taken > 0 {
		c.counters.commits.observe(begun)
		c.counters.committedLogs.Add(int64(taken))
	}
	for _, p := range round {
		if p != nil {
			p.endFlush(err)
		}
	}
}

// flush gives each log of a round its own fsync.
//
// It first starts the writes of all logs, and then syncs them. The file system can then record all their new sizes at
// once. For 1,000 small appends on XFS, that halves the time.
func (c *committer) flush(round []*Partition) {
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

// flushAll flushes the logs. It returns when all are done, or roundWaitMax after the last one has begun.
func (c *committer) flushAll(round []*Partition) {
	var left atomic.Int64
	left.Store(int64(len(round)))
	done := make(chan struct{})
	for _, p := range round {
		if c.own.stopped.Load() {
			return
		}
		c.flushers <- struct{}{}
		c.own.running.Go(func() {
			begun := time.Now()
			p.flush()
			c.counters.flushes.observe(begun)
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

// stop discards the queued flushes and waits for the running ones.
func (c *committer) stop() {
	c.journaled.stop()
	c.own.stop()
}

// rounds passes queued partitions to do, one round at a time. The appends that arrive during a round share the next
// one, so a slower disk gets larger writes.
type rounds struct {
	do      func(round []*Partition)
	running sync.WaitGroup
	stopped atomic.Bool

	mu sync.Mutex
	// mu guards the following. It is acquired while Partition.mu is held.
	queue []*Partition
	// active is true while a goroutine runs rounds.
	active bool
}

func (r *rounds) add(p *Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped.Load() {
		return
	}
	r.queue = append(r.queue, p)
	if !r.active {
		r.active = true
		r.running.Go(r.run)
	}
}

func (r *rounds) run() {
	for round := r.next(); len(round) > 0; round = r.next() {
		r.do(round)
	}
}

// next empties the queue and returns its partitions. If it was empty, the caller must exit.
func (r *rounds) next() []*Partition {
	r.mu.Lock()
	defer r.mu.Unlock()
	round := r.queue
	r.queue, r.active = nil, len(round) > 0
	return round
}

func (r *rounds) stop() {
	r.mu.Lock()
	r.stopped.Store(true)
	r.queue = nil
	r.mu.Unlock()
	r.running.Wait()
}
