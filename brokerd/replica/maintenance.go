package replica

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/skiffmq/skiff/internal/sleep"
)

// strayInterval is how often expired strays are deleted. A new stray triggers an immediate check, because the disk may
// be full.
const strayInterval = 10 * time.Minute

// reclaimInterval is how often retention runs in a directory that is short of space.
const reclaimInterval = 2 * time.Second

// LagChecks is the number of checks of the followers in each replica.lag.time.max.ms. Kafka has 2. But an idle partition
// drops a lost follower only at the first check after a write, and a transaction writes to several partitions in turn.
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

// purge deletes strays, and requests a new inventory report if any were deleted.
func (k *strayKeeper) purge() {
	k.recordLosses()
	defer k.listGivenUp()
	before := k.dirs.changes()
	logIfError(k.logger, "cannot delete stray replicas", k.purgeAt(time.Now()))
	if k.dirs.changes() != before {
		k.inventoryChanged()
	}
}

// lowOnSpace reports whether d has less than log.stray.free.bytes.min free. Producers can fill that space long before
// strayInterval has passed. If the measurement fails, the next regular purge reports the error.
func (k *strayKeeper) lowOnSpace(d *directory) bool {
	free, err := d.freeBytes()
	return err == nil && free < k.freeBytesMinIn(d)
}

// freeBytesMinIn returns the free space below which strays are deleted early. Unless that is turned off, they are
// deleted before producers are refused.
func (k *strayKeeper) freeBytesMinIn(d *directory) int64 {
	if k.freeBytesMin < 0 {
		return k.freeBytesMin
	}
	return max(k.freeBytesMin, d.space.resumeAt())
}

// purgeSoon makes upkeep.run check the strays now. It does not block.
func (k *strayKeeper) purgeSoon() { signal(k.wake) }

// signal wakes the reader of a channel with one slot. It does not block.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// logIfError only logs. A storage error has already taken its directory offline where it occurred.
func logIfError(logger hclog.Logger, what string, err error) {
	if err != nil {
		logger.Error(what, "error", err)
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
			u.logger.Info("followers are lagging; requesting a smaller ISR", "partition", p.name(), "new_isr_size", len(proposal.isr))
		}
		u.proposer.propose(p, proposal)
	}
	if offers > 0 {
		u.logger.Warn("no in-sync follower fetches; offering the leadership", "partitions", offers,
			"fix", "check this broker's network, and run `skiff doctor`")
	}
}
