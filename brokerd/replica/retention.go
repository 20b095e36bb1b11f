package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
)

func (u *upkeep) retainAll(now time.Time) {
	u.retainWhere(now, func(*Partition) bool { return true })
}

// retainWhere applies retention to the selected partitions.
func (u *upkeep) retainWhere(now time.Time, selected func(*Partition) bool) {
	for _, p := range u.partitions.all() {
		if selected(p) {
			logIfError(u.logger, "cannot delete expired segments", p.retain(now, u.images.mayDelete()))
		}
	}
}

// retainAtStart applies retention before any replica has a role, so that expired segments make room for the first
// fetch. It relies on the checkpointed high watermarks.
func (u *upkeep) retainAtStart(img *fsm.Image) {
	now, trusted := time.Now(), img.Confirmed() && u.images.trusted()
	forEachParallel(openersMax, [][]*Partition{u.partitions.all()}, func(p *Partition) {
		logIfError(u.logger, "cannot delete expired segments", p.retain(now, trusted))
	})
	for _, d := range u.dirs.online() {
		d.measure()
	}
}

// retain deletes the segments that exceed retention.ms or retention.bytes, but never records at or above the high
// watermark. If cleanup.policy does not include delete, it only deletes segments below the log start offset.
//
// Retention also pauses while the metadata is not trusted (I22). For example, a restored snapshot may have a shorter
// retention.ms than the topic had when the quorum was lost.
func (p *Partition) retain(now time.Time, trusted bool) error {
	p.mu.Lock()
	s, high, failed := p.settings, p.highWatermark(), p.failed
	p.mu.Unlock()
	if failed != nil {
		return nil
	}
	policy := partlog.RetentionPolicy{Bytes: -1, Age: -1, UpTo: high, Blocked: p.logBlocked}
	if trusted && s.Delete {
		policy.Bytes, policy.Age = s.RetentionBytes, s.Retention
	}
	var from, to int64
	var rule string
	policy.Deleted = func(first, next int64, bySize bool) {
		from, to, rule = first, next, fmt.Sprint("retention.ms=", policy.Age.Milliseconds())
		if bySize {
			rule = fmt.Sprint("retention.bytes=", policy.Bytes)
		}
	}
	_, err := p.log.Retain(policy, now)
	p.logDeleted(from, to, rule)
	if err != nil {
		if errors.Is(err, partlog.ErrStorage) {
			err = fmt.Errorf("%w: %w", ErrStorage, err)
			p.mu.Lock()
			p.fail(err)
			p.mu.Unlock()
		}
		return fmt.Errorf("apply retention to %s: %w", p.name(), err)
	}
	if to > from {
		p.mu.Lock()
		p.logStartAdvanced()
		p.mu.Unlock()
	}
	return nil
}

// logDeleted logs that the records in [from, to) are gone, if there are any. The line has no rate limit, because it may
// be the only trace of them.
func (p *Partition) logDeleted(from, to int64, rule string) {
	if to > from && p.logger != nil {
		p.logger.Info("records deleted", "partition", p.name(), "first_offset", from, "last_offset", to-1, "rule", rule)
	}
}

// logBlocked logs that a timestamp in the future keeps retention.ms from deleting anything.
func (p *Partition) logBlocked(timestamp time.Time, end int64) {
	p.dir.warnings.Warn("retention waits for a record with a timestamp in the future", "partition", p.name(), "timestamp", timestamp.UTC().Format(time.RFC3339),
		"fix", fmt.Sprintf("if that time is wrong, set retention.bytes, or delete the records with `skiff topic trim %s --partition %d --before %d`", p.topic, p.id.Partition, end))
}
