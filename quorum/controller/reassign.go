package controller

import (
	"fmt"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// AlterReassignments implements Kafka's AlterPartitionReassignments (KIP-455). Each partition is validated separately,
// and the valid ones change in one batch. If a partition appears twice, the second item sees the result of the first.
//
// During a reassignment the partition has both the old and the new replicas. For [1 2 3] -> [2 3 4]:
//
//	step         replicas   adding  removing  ISR
//	started      [2 3 4 1]  [4]     [1]       [1 2 3]
//	4 caught up  [2 3 4]    []      []        [2 3 4]
//
// A move is refused if the partition does not fit on a broker that must copy it; see room.
//
// No task watches the progress, and there is no timeout. The leader's ISR proposal completes the reassignment, so it
// survives a controller failover. A change of order alone completes immediately.
func AlterReassignments(img *fsm.Image, env *Env, req *controllerv1.AlterReassignmentsRequest) Decision[*controllerv1.AlterReassignmentsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.AlterReassignmentsResponse]{Refused: refused}
	}
	m := &moving{view: newView(img), env: env, keepFactor: req.GetKeepReplicationFactor()}
	reply := &controllerv1.AlterReassignmentsResponse{}
	var records []*metadatav1.Record
	for _, item := range req.GetPartitions() {
		rec, err := m.move(item)
		reply.Partitions = append(reply.Partitions, &controllerv1.ReassignmentResult{
			Topic: item.GetTopic(), PartitionId: item.GetPartitionId(), Error: err,
		})
		if rec != nil {
			records = append(records, changeRecord(rec))
		}
	}
	batches, refused := env.oneBatch(img, m.reason(), records)
	if refused != nil {
		return Decision[*controllerv1.AlterReassignmentsResponse]{Refused: refused}
	}
	return Decision[*controllerv1.AlterReassignmentsResponse]{Batches: slices.Concat(env.markOperatorMoves(img, records), m.endLoweredGrowth(), batches), Reply: reply}
}

// moving holds the state of one AlterReassignments request.
type moving struct {
	*view
	env        *Env
	keepFactor bool
	room       room
	// started and cancelled are counted for the reason text.
	started, cancelled int
}

func (m *moving) reason() *metadatav1.Reason {
	switch {
	case m.cancelled == 0:
		return reason("reassignment_started", "reassignment of %s was requested", counted(m.started, "partition"))
	case m.started == 0:
		return reason("reassignment_cancelled", "reassignment of %s was cancelled", counted(m.cancelled, "partition"))
	}
	return reason("reassignment_started", "%d reassignments were started and %d were cancelled", m.started, m.cancelled)
}

// move starts or cancels the reassignment of one partition. The record is nil if nothing changes.
func (m *moving) move(item *controllerv1.Reassignment) (*metadatav1.PartitionChange, *controllerv1.Error) {
	topic, ok := m.img.TopicByName(item.GetTopic())
	if !ok {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "there is no topic %.60q",
			item.GetTopic())
	}
	id := fsm.PartitionID{Topic: topic.ID(), Partition: item.GetPartitionId()}
	was, ok := m.partition(id)
	if !ok {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION,
			"topic %s has no partition %d", topic.Name(), item.GetPartitionId())
	}
	c := m.env.change(m.img, id, was, active(m.img))
	var err *controllerv1.Error
	if item.Replicas == nil {
		err = m.cancel(c)
	} else {
		err = m.start(c, item.GetReplicas().GetIds())
	}
	if err != nil {
		return nil, err
	}
	rec := c.record()
	m.changed[id] = after(was, rec)
	return rec, nil
}

// start sets the replica list to the target, followed by the replicas to remove.
//
// For example, [1 2 3] -> [2 3 4] is still running when the target changes to [3 4 5]:
//
//	         replicas      adding   removing
//	before   [2 3 4 1]     [4]      [1]
//	after    [3 4 5 1 2]   [4 5]    [1 2]
//
// The target needs no field of its own: it is the replicas without those being removed.
//
// Had replica 4 been left out too, it would count as an original one until the end. That must not raise the required
// ISR, so a partition with fewer replicas than min.insync.replicas drops it at once, unless it may have needed records.
func (m *moving) start(c *change, target []int32) *controllerv1.Error {
	if err := m.checkTarget(c.was, target); err != nil {
		return err
	}
	// This may replace a running reassignment. A replica that both reassignments add must still catch up.
	adding := without(target, without(c.was.Replicas, c.was.Adding...)...)
	if m.room.img == nil {
		m.room = newRoom(m.img, m.env.UsageReports)
	}
	if err := m.room.admit(c.id, c.was, adding); err != nil {
		return err
	}
	c.removing = without(c.was.Replicas, target...)
	if len(c.was.ISR) > 0 && c.was.RequiredISR(c.minISR) < c.minISR {
		c.removing = without(c.removing, without(c.was.Adding, slices.Concat(c.was.ISR, c.was.ELR)...)...)
	}
	slices.Sort(adding)
	slices.Sort(c.removing)
	c.adding = adding
	c.replicas = append(slices.Clone(target), c.removing...)
	m.started++
	return nil
}

func (m *moving) checkTarget(was fsm.Partition, target []int32) *controllerv1.Error {
	if len(target) == 0 {
		return badAssignment("the target replica list is empty")
	}
	for i, id := range target {
		if slices.Contains(target[:i], id) {
			return badAssignment("the partition is assigned to broker %d twice", id)
		}
		b, ok := m.img.Broker(id)
		if !ok {
			return badAssignment("the partition is assigned to broker %d, which is not registered", id)
		}
		if why := whyNoNewReplicas(b); why != "" && !slices.Contains(was.Replicas, id) {
			return badAssignment("the partition is assigned to broker %d, which accepts no new replicas: %s", id, why)
		}
	}
	if have := len(was.Replicas) - len(was.Removing); m.keepFactor && len(target) != have {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REPLICATION_FACTOR,
			"the replication factor would change from %d to %d, which the request does not allow", have, len(target))
	}
	return nil
}

// cancel drops the replicas that are being added, like Kafka's PartitionReassignmentRevert.
//
// It is refused if acknowledged records would depend on too few replicas afterwards. A reassignment to the original
// replicas is always safe, because it removes nothing until they are in sync.
//
// The original order is not stored. Cancelling [1 2 3] -> [2 3 4] leaves [2 3 1], so the preferred leader is now 2.
func (m *moving) cancel(c *change) *controllerv1.Error {
	if len(c.was.Adding) == 0 && len(c.was.Removing) == 0 {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_NO_REASSIGNMENT_IN_PROGRESS,
			"the partition is not being reassigned")
	}
	c.election = m.env.automatic(m.img, c.id.Topic)
	c.isr, c.replicas = without(c.was.ISR, c.was.Adding...), without(c.was.Replicas, c.was.Adding...)
	c.adding, c.removing = nil, nil
	if len(c.replicas) == 0 {
		return badAssignment("cannot cancel the reassignment: no original replica is left")
	}
	if why := c.whyNotCancel(); why != "" {
		return badAssignment("cannot cancel the reassignment: %s; reassign the partition to %v instead", why, c.replicas)
	}
	if i := slices.IndexFunc(c.replicas, c.mayLead); i >= 0 && len(c.isr) == 0 && len(c.was.ISR) > 0 {
		c.longestLog = c.replicas[i] // no logs were reported; a live ELR member still comes first
	}
	m.cancelled++
	return nil
}

// whyNotCancel returns why the added replicas must not be dropped, or "" if they may.
//
// While the ISR is empty, any replica may turn out to have the best log. And a member of the ISR or the ELR may have
// lost power without being fenced yet, so min.insync.replicas of them must stay. unclean.leader.election.enable waives
// that, as long as an original replica can lead.
func (c *change) whyNotCancel() string {
	complete := slices.Concat(c.was.ISR, c.was.ELR)
	staying := without(complete, c.was.Adding...)
	switch {
	case len(c.was.Adding) == 0:
		return ""
	case len(c.was.ISR) == 0:
		return fmt.Sprintf("the ISR is empty, and the new replicas %v may have records that the others lack", c.was.Adding)
	case len(c.isr) == 0 && !slices.ContainsFunc(c.replicas, c.mayLead):
		return fmt.Sprintf("none of the original replicas %v is available", c.replicas)
	case c.election == electUnclean:
		return ""
	case len(c.isr) == 0:
		return fmt.Sprintf("none of the original replicas %v is in the ISR %v, and unclean.leader.election.enable is false",
			c.replicas, c.was.ISR)
	case len(staying) < len(complete) && !c.enough(staying):
		return fmt.Sprintf("it would drop the replicas %v, which have all acknowledged records, and leave only %v; min.insync.replicas is %d",
			without(complete, staying...), staying, c.minISR)
	}
	return ""
}

// maybeCompleteReassignment finishes a running reassignment once every added replica is in the target ISR, like Kafka's
// PartitionReassignmentReplicas.
//
// If the replication factor shrinks, all remaining replicas must be in the ISR. For example, [1 2 3] -> [1 2] with ISR
// [1 3] waits for broker 2. Finishing earlier would leave a single copy of the newest records.
//
// The remaining ISR must also have min.insync.replicas members. For example, [1 2 3] -> [1 2 4] with ISR [3 4] waits
// for broker 1 or 2. Otherwise a power failure of broker 4 alone would lose acknowledged records.
//
// A partition that awaits inventories has an empty ISR, so it never completes here. rejoin relies on that to keep its
// extra replicas until the election.
func (c *change) maybeCompleteReassignment() {
	if len(c.adding) == 0 && len(c.removing) == 0 {
		return
	}
	isr, replicas := without(c.isr, c.removing...), without(c.replicas, c.removing...)
	required := c.adding
	if len(c.adding) < len(c.removing) {
		required = replicas
	}
	if len(isr) < min(c.minISR, len(replicas)) {
		return
	}
	if len(isr) == 0 || !containsAll(isr, required) {
		return
	}
	c.isr, c.replicas, c.adding, c.removing = isr, replicas, nil, nil
}

func containsAll(list, wanted []int32) bool {
	return !slices.ContainsFunc(wanted, func(id int32) bool { return !slices.Contains(list, id) })
}
