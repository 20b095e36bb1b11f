package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/sleep"
)

// strayInterval is how often expired strays are deleted. A new stray triggers an immediate check, because the disk may
// be full.
const strayInterval = 10 * time.Minute

// reclaimInterval is how often retention runs in a directory that is short of space.
const reclaimInterval = 2 * time.Second

// LagChecks is the number of checks of the followers in each replica.lag.time.max.ms. Kafka has 2. But an idle
// partition drops a lost follower only at the first check after a write, and a transaction writes to several partitions
// in turn.
const LagChecks = 6

// upkeep does the periodic work on the replicas, on one goroutine.
type upkeep struct {
	// lagMax and the intervals are from Config.
	lagMax, checkpointInterval, retentionInterval time.Duration

	images     *images
	partitions *partitionSet
	dirs       *directories
	strays     *strayKeeper
	proposer   *proposer
	logger     hclog.Logger
}

// run does the periodic tasks: shrinking ISRs, checkpointing high watermarks, and deleting expired segments
// and strays.
func (u *upkeep) run(ctx context.Context) {
	lag := time.NewTicker(u.lagMax / LagChecks)
	defer lag.Stop()
	checkpoint := time.NewTicker(u.checkpointInterval)
	defer checkpoint.Stop()
	retain := time.NewTicker(u.retentionInterval)
	defer retain.Stop()
	purge := time.NewTicker(strayInterval)
	defer purge.Stop()
	reclaim := time.NewTicker(reclaimInterval)
	defer reclaim.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-lag.C:
			u.shrinkAll()
		case <-checkpoint.C:
			logIfError(u.logger, "cannot write the high watermark checkpoint", u.checkpoint())
			if len(u.strays.givenUpTails()) > 0 {
				u.strays.listGivenUp()
			}
			u.strays.relieveDisks(time.Now())
			if slices.ContainsFunc(u.dirs.online(), u.strays.lowOnSpace) {
				u.strays.purge()
			}
		case now := <-retain.C:
			u.retainAll(now)
		case <-reclaim.C:
			if slices.ContainsFunc(u.dirs.online(), func(d *directory) bool { return d.space.short() }) {
				u.retainWhere(time.Now(), func(p *Partition) bool { return p.dir.space.short() })
			}
		case <-purge.C:
			u.strays.purge()
		case <-u.strays.wake:
			u.strays.purge()
		}
	}
}

// shrinkAll proposes to remove lagging followers from the ISRs. It needs a timer, because a stopped follower sends no
// request that could trigger the check.
func (u *upkeep) shrinkAll() {
	offers := 0
	for p := range sleep.Spread(u.partitions.all()) {
		proposal, ok := p.shrink()
		switch {
		case !ok:
			continue
		case proposal.offersLeadership:
			offers++
		default:
			u.logger.Info("followers are lagging; requesting a smaller ISR",
				"partition", p.name(), "new_isr_size", len(proposal.isr))
		}
		u.proposer.propose(p, proposal)
	}
	if offers > 0 {
		u.logger.Warn("no in-sync follower fetches; offering the leadership", "partitions", offers,
			"fix", "check this broker's network, and run `skiff doctor`")
	}
}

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
	if trusted && s.Delete && !s.Mirrored { // a mirror follows the source's log start offset instead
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
	p.dir.warnings.Warn("retention waits for a record with a timestamp in the future",
		"partition", p.name(), "timestamp", timestamp.UTC().Format(time.RFC3339),
		"fix", fmt.Sprintf("if that time is wrong, set retention.bytes, or delete the records with `skiff topic trim %s --partition %d --before %d`", p.topic, p.id.Partition, end))
}
