package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/sleep"
)

// plainBytesMax limits the decompressed size of a record batch, so that a small batch cannot exhaust memory.
const plainBytesMax = 128 << 20

// segmentAge returns segment.ms. A negative setting means no limit.
func segmentAge(s *topicconfig.Settings) time.Duration {
	if s.SegmentAge < 0 {
		return math.MaxInt64
	}
	return s.SegmentAge
}

// cleaner compacts logs, on one goroutine.
type cleaner struct {
	self int32
	// interval, memory and bytesPerSecond are from Config. Dynamic configs override the first and the last.
	interval               time.Duration
	memory, bytesPerSecond int64

	images     *images
	partitions *partitionSet
	counters   *counters
	logger     hclog.Logger
}

// run periodically compacts the logs with cleanup.policy=compact. Like Kafka's LogCleaner with one thread, it
// compacts one log at a time, the dirtiest first.
func (c *cleaner) run(ctx context.Context) {
	// Wake up at least every DefaultCleanInterval, to notice that a long interval has been shortened.
	timer := time.NewTimer(min(c.interval, DefaultCleanInterval))
	defer timer.Stop()
	last := time.Now()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			if time.Since(last) >= c.currentInterval() {
				c.cleanDirty(ctx)
				last = time.Now()
			}
			timer.Reset(min(c.currentInterval()-time.Since(last), DefaultCleanInterval))
		}
	}
}

// currentInterval returns log.cleaner.backoff.ms, which can change while the broker runs.
func (c *cleaner) currentInterval() time.Duration {
	img := c.images.applied.Load()
	if img == nil {
		return c.interval
	}
	static := c.images.static.On(c.self)
	static[topicconfig.CleanerBackoffMs] = strconv.FormatInt(max(c.interval.Milliseconds(), 1), 10)
	ms := topicconfig.ServerNumber(img, static, topicconfig.CleanerBackoffMs)
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// currentRate returns log.cleaner.io.max.bytes.per.second, which can change while the broker runs.
func (c *cleaner) currentRate() int64 {
	if img := c.images.applied.Load(); img != nil {
		if v, ok := topicconfig.Dynamic(img, c.self, topicconfig.CleanerBytesPerSecond); ok {
			return v.Number()
		}
	}
	return c.bytesPerSecond
}

// cleanDirty compacts logs until none is dirty enough. A log with more keys than fit in CleanMemory needs several
// passes. If a pass fails or makes no progress, the log is skipped until the next call.
func (c *cleaner) cleanDirty(ctx context.Context) {
	compacted, skipped := c.compactedPartitions(), map[*Partition]bool{}
	limiter := rate.NewLimiter(rate.Limit(c.currentRate()), cleanBurstBytes)
	pace := limitRate(ctx, limiter)
	for listed := time.Now(); ctx.Err() == nil && c.images.mayDelete(); {
		if time.Since(listed) >= DefaultCleanInterval { // a busy cleaner must also find new partitions
			compacted, listed = c.compactedPartitions(), time.Now()
		}
		p, policy := c.dirtiest(compacted, skipped)
		if p == nil {
			return
		}
		before := p.log.CleanedOffset()
		limiter.SetLimit(rate.Limit(c.currentRate()))
		policy.Pace = func(bytes int64) error {
			if p.dir.space.exhausted() {
				return ErrNoSpace // the new segment would take the last free bytes
			}
			return pace(bytes)
		}
		policy.MaxKeys = int(max(c.memory/partlog.LatestOffsetBytes, 1))
		done, err := p.log.Clean(policy)
		skipped[p] = err != nil || done.UpTo <= before
		if err != nil {
			if ctx.Err() == nil {
				logIfError(c.logger, "log compaction failed", p.cleanFailed(err))
			}
			continue
		}
		c.counters.cleanings.Add(1)
		c.counters.bytesCleaned.Add(done.BytesBefore - done.BytesAfter)
		c.logger.Info("log compacted", "partition", p.name(), "first_offset", p.log.StartOffset(), "last_offset", done.UpTo-1,
			"rule", "cleanup.policy=compact", "bytes_before", done.BytesBefore, "bytes_after", done.BytesAfter)
	}
}

// compactedPartitions returns the partitions whose cleanup.policy includes compact.
func (c *cleaner) compactedPartitions() (list []*Partition) {
	for p := range sleep.Spread(c.partitions.all()) {
		p.mu.Lock()
		if p.settings.Compact {
			list = append(list, p)
		}
		p.mu.Unlock()
	}
	return list
}

// dirtiest returns the log with the highest dirty ratio among those that exceed min.cleanable.dirty.ratio or
// max.compaction.lag.ms, or nil. See Kafka's LogCleanerManager.grabFilthiestCompactedLog.
func (c *cleaner) dirtiest(compacted []*Partition, skipped map[*Partition]bool) (*Partition, partlog.CleanPolicy) {
	var best *Partition
	var bestPolicy partlog.CleanPolicy
	img, now, most := c.images.applied.Load(), time.Now(), 0.0
	for _, p := range compacted {
		s, policy, ok := p.cleanPolicy(img)
		if !ok || skipped[p] {
			continue
		}
		d, err := p.dirtiness(s, policy)
		if err != nil {
			skipped[p] = true
			logIfError(c.logger, "log compaction failed", p.cleanFailed(err))
			continue
		}
		late := s.CompactionLagMax >= 0 && d.OldestMs >= 0 && now.Sub(time.UnixMilli(d.OldestMs)) > s.CompactionLagMax
		if ratio := d.Ratio(); ratio > most && (late || ratio > s.DirtyRatioMin) {
			best, bestPolicy, most = p, policy, ratio
		}
	}
	return best, bestPolicy
}

// dirtiness measures the log. It first seals an active segment that has reached max.compaction.lag.ms, because the
// partition may get no further append.
func (p *Partition) dirtiness(s *topicconfig.Settings, policy partlog.CleanPolicy) (partlog.Dirtiness, error) {
	if s.CompactionLagMax >= 0 {
		if err := p.log.RollIfOlder(s.CompactionLagMax); err != nil {
			return partlog.Dirtiness{}, err
		}
	}
	return p.log.Dirtiness(policy)
}

// cleanPolicy returns the rules for compacting the log now, or false if it must not be compacted. Compaction stops at
// the last stable offset, because later records may still be truncated or aborted.
func (p *Partition) cleanPolicy(img *fsm.Image) (*topicconfig.Settings, partlog.CleanPolicy, bool) {
	p.mu.Lock()
	s, stable := p.settings, p.lastStableOffset()
	ready := p.failed == nil && !p.uncleanable && (p.leader != nil || p.follower != nil)
	p.mu.Unlock()
	if !ready || !s.Compact || s.CompactionLagMin < 0 {
		return s, partlog.CleanPolicy{}, false
	}
	registered, known := img.Partition(p.id)
	if !known {
		return s, partlog.CleanPolicy{}, false
	}
	limit := cmp.Or(p.plainBytesMax, plainBytesMax)
	return s, partlog.CleanPolicy{
		UpTo: stable, MinLag: s.CompactionLagMin, TombstoneAge: s.DeleteRetention,
		// An out-of-sync replica may have a key but not its tombstone. If the tombstone were removed, the key would
		// reappear when that replica becomes the leader. Likewise, it may have a transaction but not its marker.
		KeepTombstones: s.DeleteRetention < 0 || len(registered.ISR) < len(registered.Replicas),
		Keys:           recordbatch.Keys(limit), Filter: recordbatch.Filters(limit),
	}, true
}

// cleanFailed handles a compaction error. A log with a corrupt or oversized batch is marked uncleanable, because a
// retry would fail in the same way. Other errors, such as a full disk, are retried at the next interval.
func (p *Partition) cleanFailed(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(err, partlog.ErrClosed):
		return nil
	case errors.Is(err, partlog.ErrStorage):
		err = fmt.Errorf("%w: %w", ErrStorage, err)
		p.fail(err)
	case errors.Is(err, partlog.ErrCorruptBatch),
		errors.Is(err, partlog.ErrBatchTooLarge), errors.Is(err, recordbatch.ErrExpansion):
		p.uncleanable = true
	}
	return fmt.Errorf("compact %s: %w", p.name(), err)
}

// cleanBurstBytes is how much the cleaner may read or write without a pause.
const cleanBurstBytes = 256 << 10

// limitRate returns a function that waits until the given number of bytes may be read or written.
func limitRate(ctx context.Context, limiter *rate.Limiter) func(bytes int64) error {
	return func(bytes int64) error {
		for ; bytes > 0; bytes -= cleanBurstBytes { // WaitN rejects more than one burst
			if err := limiter.WaitN(ctx, int(min(bytes, cleanBurstBytes))); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}
