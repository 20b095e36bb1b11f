package controller

import (
	"fmt"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// CreatePartitions implements Kafka's CreatePartitions. Each topic is validated separately, and the valid ones grow in
// one batch. A topic that appears twice gets one error.
//
// New partitions have the replication factor of partition 0. If that partition is being reassigned, its target counts,
// because its replica list is temporarily longer.
func CreatePartitions(img *fsm.Image, env *Env, req *controllerv1.CreatePartitionsRequest) Decision[*controllerv1.CreatePartitionsResponse] {
	if refused := refuseUnconfirmed(img); refused != nil {
		return Decision[*controllerv1.CreatePartitionsResponse]{Refused: refused}
	}
	times := map[string]int{}
	for _, t := range req.GetTopics() {
		times[t.GetName()]++
	}
	g := &growth{creation: creation{img: img, env: env, quota: env.meter(img, req.GetContext())}}
	reply := &controllerv1.CreatePartitionsResponse{}
	for _, t := range req.GetTopics() {
		result := &controllerv1.CreatePartitionsResult{Name: t.GetName()}
		switch n := times[t.GetName()]; {
		case n == 0:
			continue // a duplicate, already in the reply
		case n > 1:
			result.Error = itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST,
				"topic %.60q is in the request %d times", t.GetName(), n)
		case img.IsMirrored(t.GetName()):
			result.Error = refuseMirrored(img, t.GetName(), "its partition count")
		default:
			result.Returned, result.Error = g.grow(t)
		}
		times[t.GetName()] = 0
		reply.Topics = append(reply.Topics, result)
	}
	if limit := env.Limits.MaxPartitionsPerRequest; g.added > limit {
		return refuse[*controllerv1.CreatePartitionsResponse](controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION,
			"the request would create %d partitions, but the limit is %d; split the request", g.added, limit)
	}
	batches, refused := env.oneBatch(img, g.reason(), g.records)
	if refused != nil {
		return Decision[*controllerv1.CreatePartitionsResponse]{Refused: refused}
	}
	reply.ThrottleMs = g.quota.throttleMs()
	return Decision[*controllerv1.CreatePartitionsResponse]{Batches: batches, Reply: reply, Update: g.quota.commit}
}

// growth holds the state of one CreatePartitions request.
type growth struct {
	creation
	// added counts the requested partitions. Beyond the limit they are counted but not placed.
	added int64
	// returned counts the partitions that are recovered from strays.
	returned int
}

func (g *growth) reason() *metadatav1.Reason {
	back := ""
	if g.returned > 0 {
		back = fmt.Sprintf(", %d of them recovered from logs on the brokers", g.returned)
	}
	if len(g.names) == 1 {
		return reason("partitions_created", "topic %s got %s%s", g.names[0], counted(len(g.records), "more partition"), back)
	}
	return reason("partitions_created", "%d topics got %d more partitions%s", len(g.names), len(g.records), back)
}

// grow validates one topic and appends its records. It returns the ids of the partitions recovered from strays.
//
// New partitions start at [fsm.Image.FirstEpoch] and not at 0. The topic id is an old one, so after a restore clients
// may remember the same partition with a higher leader epoch. A new topic has a new id and can start at 0.
func (g *growth) grow(t *controllerv1.GrowingTopic) (returned []int32, refused *controllerv1.Error) {
	const invalid = controllerv1.ErrorCode_ERROR_CODE_INVALID_PARTITIONS
	topic, ok := g.img.TopicByName(t.GetName())
	if !ok {
		return nil, itemError(controllerv1.ErrorCode_ERROR_CODE_UNKNOWN_TOPIC_OR_PARTITION, "there is no topic %.60q",
			t.GetName())
	}
	has, wants := topic.NumPartitions(), t.GetCount()
	switch {
	case topic.Name() == fsm.OffsetsTopic:
		return nil, itemError(invalid,
			"cannot add partitions to %s: consumer groups would no longer find their committed offsets", topic.Name())
	case topic.Name() == fsm.TransactionsTopic:
		return nil, itemError(invalid,
			"cannot add partitions to %s: producers would no longer find their open transactions", topic.Name())
	case wants == has:
		return nil, itemError(invalid, "topic %s already has %d partitions", topic.Name(), has)
	case wants < has:
		return nil, itemError(invalid, "topic %s has %d partitions and cannot shrink to %d", topic.Name(), has, wants)
	}
	if g.added += int64(wants) - int64(has); g.added > g.env.Limits.MaxPartitionsPerRequest {
		return nil, nil // the caller refuses the whole request
	}
	first, _ := topic.Partition(0)
	factor := len(first.Replicas) - len(first.Removing)
	before, err := g.recoverPartitions(topic, t, factor)
	if err != nil {
		return nil, err
	}
	placed, err := g.placeMore(t, int(wants-has), factor)
	if err != nil {
		return nil, err
	}
	if err := g.quota.charge(len(placed)); err != nil {
		return nil, err
	}
	for i, p := range placed {
		id := has + int32(i) //nolint:gosec // MaxPartitionsPerRequest bounds it
		record := before[id]
		if record == nil {
			record = partitionRecord(topic.ID(), id, p)
			record.GetPartition().LeaderEpoch, record.GetPartition().PartitionEpoch = g.img.FirstEpoch(), g.img.FirstEpoch()
		} else {
			returned = append(returned, id)
		}
		g.records = append(g.records, record)
	}
	g.names, g.returned = append(g.names, topic.Name()), g.returned+len(returned)
	return returned, nil
}

// placeMore assigns replicas to n new partitions, from the request or with the placer.
func (g *growth) placeMore(t *controllerv1.GrowingTopic, n, factor int) ([]placement, *controllerv1.Error) {
	if !t.GetAssigned() {
		return g.automatic(n, factor)
	}
	if len(t.GetAssignments()) != n {
		return nil, badAssignment("the request adds %d partitions but has %d assignments", n, len(t.GetAssignments()))
	}
	out := make([]placement, n)
	for i, a := range t.GetAssignments() {
		assignment := &controllerv1.ReplicaAssignment{PartitionId: t.GetCount() - int32(n-i), BrokerIds: a.GetIds()} //nolint:gosec // i < n <= count
		if err := g.checkAssignment(assignment, factor); err != nil {
			return nil, err
		}
		out[i] = g.placed(a.GetIds())
	}
	return out, nil
}

func partitionRecord(topic fsm.UUID, id int32, p placement) *metadatav1.Record {
	return &metadatav1.Record{Kind: &metadatav1.Record_Partition{Partition: &metadatav1.Partition{
		TopicId: topic.Bytes(), PartitionId: id, Replicas: p.replicas,
		Isr: p.isr, Leader: p.isr[0], Directories: p.directories,
	}}}
}
