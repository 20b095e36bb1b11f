package group

import (
	"context"
	"sync/atomic"

	"github.com/skiffmq/skiff/brokerd/group/state/consumer"
	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// jobsMax bounds the regular expressions that a broker resolves at once. A new topic starts a job for every group that
// has one, and those jobs must not take all processors.
const jobsMax = 2

// ServesConsumers reports whether group.coordinator.rebalance.protocols allows KIP-848 groups.
func (c *Coordinator) ServesConsumers() bool { return !c.consumersDisabled }

func (c *Coordinator) runJob(ctx context.Context, j machine.Job) {
	select {
	case c.jobs <- struct{}{}:
		j.(*consumer.Job).Run(ctx)
		<-c.jobs
	case <-ctx.Done():
	}
}

// consumerCounts sums the consumer.Counts of all shards.
type consumerCounts struct{ groups, members, assignments, expired atomic.Int64 }

func (c *consumerCounts) add(change consumer.Counts) {
	c.groups.Add(change.Groups)
	c.members.Add(change.Members)
	c.assignments.Add(change.Assignments)
	c.expired.Add(change.Expired)
}

func (c *consumerCounts) load() consumer.Counts {
	return consumer.Counts{Groups: c.groups.Load(), Members: c.members.Load(), Assignments: c.assignments.Load(), Expired: c.expired.Load()}
}
