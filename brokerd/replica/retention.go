package replica

import (
	"errors"
	"fmt"
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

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
	policy := partlog.RetentionPolicy{Bytes: -1, Age: -1, AheadMax: s.TimestampAfterMax, UpTo: high}
	if s.Delete && trusted {
		policy.Bytes, policy.Age = s.RetentionBytes, s.Retention
	}
	start := p.log.StartOffset()
	if _, err := p.log.Retain(policy, now); err != nil {
		if errors.Is(err, partlog.ErrStorage) {
			err = fmt.Errorf("%w: %w", ErrStorage, err)
			p.mu.Lock()
			p.fail(err)
			p.mu.Unlock()
		}
		return fmt.Errorf("apply retention to %s: %w", p.name(), err)
	}
	if p.log.StartOffset() != start {
		p.mu.Lock()
		p.waiters.wake(logChanged) // the fetch response carries the new start offset to the followers
		p.mu.Unlock()
	}
	return nil
}
