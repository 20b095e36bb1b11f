package controller

import (
	"fmt"
	"math"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// placement is the initial state of a new partition.
type placement struct {
	replicas []int32
	isr      []int32
	// directories has one id for each replica. It is nil if every broker has a single directory.
	directories [][]byte
}

func (c *creation) placed(replicas []int32) placement {
	return placement{replicas: replicas, isr: c.activeOf(replicas), directories: directoriesFor(c.img, replicas)}
}

// placements assigns replicas to every partition of a topic, from the request or with the placer.
func (c *creation) placements(t *controllerv1.CreatableTopic) ([]placement, *controllerv1.Error) {
	if len(t.GetAssignments()) > 0 {
		return c.manual(t)
	}
	partitions, factor := t.GetNumPartitions(), t.GetReplicationFactor()
	switch {
	case factor < -1 || factor == 0 || factor > math.MaxInt16:
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
			"invalid replication factor %d; expected 1 to %d, or -1 for the default", factor, math.MaxInt16)
	case partitions < -1 || partitions == 0:
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS,
			"invalid partition count %d; expected at least 1, or -1 for the default", partitions)
	}
	if factor == -1 {
		factor = c.env.Defaults.ReplicationFactor
	}
	if partitions == -1 {
		partitions = c.env.Defaults.NumPartitions
	}
	return c.automatic(int(partitions), int(factor))
}

func (c *creation) automatic(partitions, factor int) ([]placement, *controllerv1.Error) {
	p := newPlacer(c.img, c.env.Rand)
	if err := p.check(factor); err != nil {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR, "%s", err)
	}
	out := make([]placement, partitions)
	for i := range out {
		replicas := p.place(factor)
		out[i] = c.placed(replicas)
		if len(out[i].isr) == 0 {
			return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR, "none of the brokers %v is up", replicas)
		}
	}
	return out, nil
}

// activeOf returns the active brokers among replicas, in order. They form the first ISR. A fenced replica joins later,
// like any follower that has caught up.
//
// The first members need not catch up first, because all logs of a new partition are empty. The first one leads. With
// replicas [1 2 3] and broker 1 fenced, the ISR is [2 3] and the leader is 2. Broker 1 is still the preferred leader.
func (c *creation) activeOf(replicas []int32) []int32 {
	up := active(c.img)
	isr := make([]int32, 0, len(replicas))
	for _, id := range replicas {
		if up(id) {
			isr = append(isr, id)
		}
	}
	return isr
}

// manual validates the request's own assignments. They must cover partitions 0 to n-1, with equally many replicas.
func (c *creation) manual(t *controllerv1.CreatableTopic) ([]placement, *controllerv1.Error) {
	if t.GetReplicationFactor() != -1 || t.GetNumPartitions() != -1 {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
			"with assignments, the replication factor (%d) and the number of partitions (%d) must be -1",
			t.GetReplicationFactor(), t.GetNumPartitions())
	}
	byID := map[int32]placement{}
	factor := 0
	for _, a := range t.GetAssignments() {
		if _, twice := byID[a.GetPartitionId()]; twice {
			return nil, badAssignment("partition %d is assigned twice", a.GetPartitionId())
		}
		if err := c.checkAssignment(a, factor); err != nil {
			return nil, err
		}
		factor = len(a.GetBrokerIds())
		byID[a.GetPartitionId()] = c.placed(a.GetBrokerIds())
	}
	out := make([]placement, len(byID))
	for i := range out {
		p, ok := byID[int32(i)] //nolint:gosec // MaxPartitionsPerRequest bounds it
		if !ok {
			return nil, badAssignment("the %d assignments lack partition %d; they must cover partitions 0 to %d", len(byID), i, len(byID)-1)
		}
		out[i] = p
	}
	return out, nil
}

func badAssignment(format string, args ...any) *controllerv1.Error {
	return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICA_ASSIGNMENT, format, args...)
}

// whyNoNewReplicas explains why a broker accepts no new replicas, and how to change that. It returns "" if the broker
// accepts them.
func whyNoNewReplicas(b *fsm.Broker) string {
	switch {
	case b.AcceptsReplicas():
		return ""
	case b.Cordoned():
		return "all its log directories are cordoned; remove one from cordoned.log.dirs"
	case b.Drained():
		return fmt.Sprintf("it is drained; run `skiff broker resume %d` first", b.ID)
	}
	return fmt.Sprintf("an operator has fenced it; run `skiff broker resume %d` first", b.ID)
}

// checkAssignment validates the replicas of one partition. Fenced brokers are allowed if one active broker can lead. A
// factor of 0 accepts any number of replicas.
func (c *creation) checkAssignment(a *controllerv1.ReplicaAssignment, factor int) *controllerv1.Error {
	ids := a.GetBrokerIds()
	if len(ids) == 0 {
		return badAssignment("partition %d has an empty replica list", a.GetPartitionId())
	}
	seen := map[int32]bool{}
	for _, id := range ids {
		b, ok := c.img.Broker(id)
		if !ok {
			return badAssignment("partition %d is assigned to broker %d, which is not registered", a.GetPartitionId(), id)
		}
		if why := whyNoNewReplicas(b); why != "" {
			return badAssignment("partition %d is assigned to broker %d, which accepts no new replicas: %s", a.GetPartitionId(), id, why)
		}
		if seen[id] {
			return badAssignment("partition %d is assigned to broker %d twice", a.GetPartitionId(), id)
		}
		seen[id] = true
	}
	if factor != 0 && len(ids) != factor {
		return badAssignment("partition %d has %d replicas, but the other partitions have %d", a.GetPartitionId(), len(ids), factor)
	}
	if len(c.activeOf(ids)) == 0 {
		return badAssignment("none of the brokers %v of partition %d is up", ids, a.GetPartitionId())
	}
	return nil
}
