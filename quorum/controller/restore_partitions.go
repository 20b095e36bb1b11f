package controller

import (
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// recoverPartitions returns records, by partition id, for requested partitions that brokers still hold as strays.
//
// Example: a topic grew from 2 to 4 partitions after a snapshot, and that snapshot was restored. When the operator
// grows it again, partitions 2 and 3 are assigned to the brokers that have their logs, as in [UndeleteTopic]. Normal
// placement would create them empty.
func (g *growth) recoverPartitions(topic *fsm.Topic, t *controllerv1.GrowingTopic, factor int) (map[int32]*metadatav1.Record, *controllerv1.Error) {
	if len(g.img.Lineage().Ancestors) > 0 {
		if refused := g.env.refuseUnreported(g.img); refused != nil {
			return nil, itemError(refused.Code, "%s", refused.Message)
		}
	}
	found := g.env.strays(g.img, func(h *replicaLog) bool { return h.id.Topic == topic.ID() && h.id.Partition < t.GetCount() })
	if len(found) == 0 {
		return nil, nil
	}
	if t.GetAssigned() {
		return nil, badAssignment("brokers still hold earlier partitions of topic %s; omit the assignments to recover them",
			topic.Name())
	}
	if refused := g.env.refuseIfBrokerDown(g.img); refused != nil {
		return nil, itemError(refused.Code, "cannot recover the earlier partitions of topic %s: %s",
			topic.Name(), refused.Message)
	}
	stray := found[0]
	stray.replicationFactor = int32(factor) //nolint:gosec // at most fsm.MaxReplicas
	u := &undeletion{img: g.img, env: g.env, topic: stray}
	u.spare = u.spareBrokers()
	var ids []int32
	for rest := stray.replicas; len(rest) > 0; {
		id, n := rest[0].held.id.Partition, 1
		for n < len(rest) && rest[n].held.id.Partition == id {
			n++
		}
		if refused := u.partition(id, rest[:n]); refused != nil {
			return nil, itemError(refused.Code, "%s", refused.Message)
		}
		ids, rest = append(ids, id), rest[n:]
	}
	u.spreadLeaders()
	records := map[int32]*metadatav1.Record{}
	for i, id := range ids {
		records[id] = u.placed[i].record(g.img, topic.ID(), id)
	}
	return records, nil
}
