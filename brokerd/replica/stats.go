package replica

import (
	"sync/atomic"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

// counters holds the totals since the process started.
type counters struct {
	batches, bytesIn, appendErrors    atomic.Int64
	bytesCopied, truncations          atomic.Int64
	isrExpands, isrShrinks, fetchFail atomic.Int64
	flushes, commits, checkpoints     timedCounter
	committedLogs                     atomic.Int64
	refusals                          [partlog.Refusals]atomic.Int64
	cleanings, bytesCleaned           atomic.Int64
	repairs                           atomic.Int64
	lostMarkers                       atomic.Int64
}

// timedCounter counts operations and their duration.
type timedCounter struct{ count, nanos atomic.Int64 }

func (c *timedCounter) observe(begun time.Time) {
	c.count.Add(1)
	c.nanos.Add(int64(time.Since(begun)))
}

func (c *timedCounter) load() (count int64, total time.Duration) {
	return c.count.Load(), time.Duration(c.nanos.Load())
}

func (c *counters) appended(bytes int, err error) {
	if err != nil {
		c.appendErrors.Add(1)
		return
	}
	c.batches.Add(1)
	c.bytesIn.Add(int64(bytes))
}

// altered counts an accepted ISR proposal.
func (c *counters) altered(proposal isrProposal) {
	if proposal.grows {
		c.isrExpands.Add(1)
	} else if !proposal.offersLeadership {
		c.isrShrinks.Add(1)
	}
}

// Stats holds the values for the broker's metrics. Counters start at zero when the process starts.
type Stats struct {
	// Partitions counts the open replicas, and Led those that this broker leads. Failed counts the replicas that
	// cannot serve requests, including those that could not be opened.
	Partitions, Led, Failed int
	// UnderReplicated counts the led partitions with a replica outside the ISR that no reassignment adds. UnderMinISR
	// counts those whose ISR is smaller than min.insync.replicas.
	UnderReplicated, UnderMinISR int
	// FetchFailing counts the followed partitions for which every fetch has failed for some seconds.
	FetchFailing int
	// Isolated counts the led partitions that refuse clients, because this broker may have been replaced.
	Isolated int64
	// DirectoriesOffline is the number of failed log directories.
	DirectoriesOffline int
	// Batches and BytesIn were appended as leader, BytesCopied as follower.
	Batches, BytesIn, BytesCopied int64
	// AppendErrors, Truncations, FetchErrors, ISRExpands and ISRShrinks count events.
	AppendErrors, Truncations, FetchErrors, ISRExpands, ISRShrinks int64
	// Flushes counts the flushes for flush.messages, flush.ms and partitions with one replica. FlushTime is their total
	// duration.
	Flushes   int64
	FlushTime time.Duration
	Journal   JournalStats
	// Cleanings counts compactions, and BytesCleaned the bytes they removed. Uncleanable is the number of logs that
	// cannot be compacted.
	Cleanings, BytesCleaned int64
	Uncleanable             int
	// Damaged counts the replicas with records that cannot be read, and Repairs those that were replaced.
	Damaged int
	Repairs int64
	// GivenUp is the number of tails in stray/ that may hold acknowledged records.
	GivenUp int
	// OpenTransactions counts a transaction once for each led partition in which it is open. OldestTransaction is the
	// age of the oldest one, or 0.
	OpenTransactions  int
	OldestTransaction time.Duration
	// LostMarkers counts the transactions that a producer's next epoch found still open.
	LostMarkers int64
}

// JournalStats holds the totals of all journals.
type JournalStats struct {
	// Commits counts the rounds that were written to a journal, and CommittedLogs the logs in them.
	Commits, CommittedLogs, Checkpoints int64
	CommitTime, CheckpointTime          time.Duration
	// Refusals counts the logs that needed their own fsync, by reason.
	Refusals [partlog.Refusals]int64
}

func (c *counters) journal() (s JournalStats) {
	s.Commits, s.CommitTime = c.commits.load()
	s.Checkpoints, s.CheckpointTime = c.checkpoints.load()
	s.CommittedLogs = c.committedLogs.Load()
	for why := range c.refusals {
		s.Refusals[why] = c.refusals[why].Load()
	}
	return s
}

// Stats returns the current values. It briefly locks every partition.
func (m *Manager) Stats() Stats {
	c := m.counters
	s := Stats{
		Batches: c.batches.Load(), BytesIn: c.bytesIn.Load(), BytesCopied: c.bytesCopied.Load(),
		AppendErrors: c.appendErrors.Load(), Truncations: c.truncations.Load(), FetchErrors: c.fetchFail.Load(),
		ISRExpands: c.isrExpands.Load(), ISRShrinks: c.isrShrinks.Load(),
		Cleanings: c.cleanings.Load(), BytesCleaned: c.bytesCleaned.Load(), Isolated: m.contacts.isolatedLeaders.Load(),
		Journal: c.journal(), LostMarkers: c.lostMarkers.Load(),
	}
	s.Flushes, s.FlushTime = c.flushes.load()
	for _, open := range m.OpenTransactions() {
		s.OpenTransactions += open.Count
		s.OldestTransaction = max(s.OldestTransaction, time.Since(open.Oldest.Started))
	}
	s.DirectoriesOffline, s.Failed = len(m.dirs.all)-len(m.dirs.online()), len(m.partitions.unopenedIDs())
	for _, f := range m.FetchFailures() {
		s.FetchFailing += f.Partitions
	}
	s.GivenUp, s.Repairs = len(m.GivenUp()), c.repairs.Load()
	for _, p := range m.partitions.all() {
		s.Partitions++
		p.count(&s, m.images.latest.Load())
	}
	return s
}

func (p *Partition) count(s *Stats, img *fsm.Image) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.damaged() != nil {
		s.Damaged++
	}
	if p.uncleanable {
		s.Uncleanable++
	}
	switch {
	case p.failed != nil:
		s.Failed++
	case p.leader != nil:
		s.Led++
		if len(p.leader.isr.committed) < len(p.leader.replicas) {
			registered, _ := img.Partition(p.id)
			now := (fsm.Partition{Replicas: p.leader.replicas, ISR: p.leader.isr.committed, Adding: registered.Adding})
			if now.UnderReplicated() {
				s.UnderReplicated++
			}
		}
		if p.leader.underMinISR(p.view()) {
			s.UnderMinISR++
		}
	}
}
