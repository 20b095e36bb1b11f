package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"golang.org/x/time/rate"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/recordbatch"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

// plainBytesMax bounds what a record batch of a compacted topic may decompress to.
const plainBytesMax = 128 << 20

// segmentAge is how long a segment is appended to.
func segmentAge(s topicconfig.Settings) time.Duration {
	if s.SegmentAge < 0 {
		return math.MaxInt64
	}
	return s.SegmentAge
}

// cleanLogs compacts the logs of topics that want it, one at a time, the dirtiest first, as Kafka's LogCleaner does with
// one thread.
func (m *Manager) cleanLogs(ctx context.Context) {
	ticker := time.NewTicker(m.cfg.CleanInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			m.cleanDirty(ctx)
			ticker.Reset(m.cleanInterval())
		}
	}
}

// cleanInterval is log.cleaner.backoff.ms, which may change while the broker runs.
func (m *Manager) cleanInterval() time.Duration {
	img := m.applied.Load()
	if img == nil {
		return m.cfg.CleanInterval
	}
	static := m.cfg.Static.On(m.cfg.NodeID)
	static[topicconfig.CleanerBackoffMs] = strconv.FormatInt(max(m.cfg.CleanInterval.Milliseconds(), 1), 10)
	ms := topicconfig.ServerNumber(img, static, topicconfig.CleanerBackoffMs)
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond
}

// cleanDirty compacts until no log is dirty enough. One that a pass leaves dirty gets another as long as that helps.
func (m *Manager) cleanDirty(ctx context.Context) {
	img := m.applied.Load()
	if img == nil || !img.Confirmed() || !m.cfg.Trusted() {
		return // what is compacted does not come back (I22)
	}
	skipped := map[*Partition]bool{}
	pace := limitRate(ctx, m.cfg.CleanBytesPerSecond)
	for ctx.Err() == nil {
		p, policy := m.dirtiest(skipped)
		if p == nil {
			return
		}
		before := p.log.CleanedOffset()
		policy.Pace = pace
		policy.MaxKeys = int(max(m.cfg.CleanMemory/partlog.LatestOffsetBytes, 1))
		done, err := p.log.Clean(policy)
		skipped[p] = err != nil || done.UpTo <= before
		if err != nil {
			if ctx.Err() == nil {
				m.logIfError("a log was not compacted", p.cleanFailed(err))
			}
			continue
		}
		m.counters.cleanings.Add(1)
		m.counters.bytesCleaned.Add(done.BytesBefore - done.BytesAfter)
		m.logger.Debug("a log was compacted", "partition", p.name(), "up_to", done.UpTo, "bytes_before", done.BytesBefore, "bytes_after", done.BytesAfter)
	}
}

// dirtiest finds the log that needs compaction most, nil if none does (Kafka's grabFilthiestCompactedLog).
func (m *Manager) dirtiest(skipped map[*Partition]bool) (*Partition, partlog.CleanPolicy) {
	var best *Partition
	var bestPolicy partlog.CleanPolicy
	img, now, most := m.applied.Load(), time.Now(), 0.0
	for _, p := range m.openPartitions() {
		s, policy, ok := p.cleanPolicy(img)
		if !ok || skipped[p] {
			continue
		}
		d, err := p.log.Dirtiness(policy)
		if err != nil {
			skipped[p] = true
			m.logIfError("a log was not compacted", p.cleanFailed(err))
			continue
		}
		late := s.CompactionLagMax >= 0 && d.OldestMs >= 0 && now.Sub(time.UnixMilli(d.OldestMs)) > s.CompactionLagMax
		if ratio := d.Ratio(); ratio > most && (late || ratio > s.DirtyRatioMin) {
			best, bestPolicy, most = p, policy, ratio
		}
	}
	return best, bestPolicy
}

// cleanPolicy tells what may be removed from the log now, false if nothing may.
func (p *Partition) cleanPolicy(img *fsm.Image) (topicconfig.Settings, partlog.CleanPolicy, bool) {
	p.mu.Lock()
	s, high := p.settings, p.highWatermark()
	ready := p.failed == nil && !p.uncleanable && (p.leader != nil || p.follower != nil)
	p.mu.Unlock()
	registered, known := img.Partition(p.id)
	if !ready || !known || !s.Compact || s.CompactionLagMin < 0 {
		return s, partlog.CleanPolicy{}, false
	}
	return s, partlog.CleanPolicy{
		UpTo: high, MinLag: s.CompactionLagMin, AheadMax: s.TimestampAfterMax, TombstoneAge: s.DeleteRetention,
		// A replica that is away may have the key and not the tombstone, and would bring the key back when it leads.
		KeepTombstones: s.DeleteRetention < 0 || len(registered.ISR) < len(registered.Replicas),
		Keys:           recordbatch.Keys(plainBytesMax), Filter: recordbatch.Filters(plainBytesMax),
	}, true
}

// cleanFailed takes note of why a log could not be compacted. One that is damaged is left alone from then on: nothing of it
// is removed, and reading it again would find the same. A disk that is full may have room the next time.
func (p *Partition) cleanFailed(err error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case errors.Is(err, partlog.ErrClosed):
		return nil
	case errors.Is(err, partlog.ErrStorage):
		err = fmt.Errorf("%w: %w", ErrStorage, err)
		p.fail(err)
	case errors.Is(err, partlog.ErrCorruptBatch), errors.Is(err, partlog.ErrBatchTooLarge):
		p.uncleanable = true
	}
	return fmt.Errorf("compact %s: %w", p.name(), err)
}

// cleanBurstBytes is how much the cleaner may read or write without a pause.
const cleanBurstBytes = 256 << 10

// limitRate returns a function that waits until the given number of bytes may be read or written.
func limitRate(ctx context.Context, bytesPerSecond int64) func(bytes int64) error {
	limiter := rate.NewLimiter(rate.Limit(bytesPerSecond), cleanBurstBytes)
	return func(bytes int64) error {
		for ; bytes > 0; bytes -= cleanBurstBytes { // WaitN rejects more than one burst
			if err := limiter.WaitN(ctx, int(min(bytes, cleanBurstBytes))); err != nil {
				return err
			}
		}
		return ctx.Err()
	}
}
