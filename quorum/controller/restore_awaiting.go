package controller

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// maxListed bounds each list in a reply, so that it fits into one gRPC message (I20).
const maxListed = 10_000

// recoveryWaitLeft returns the remaining part of recovery.election.wait.ms.
func (e *Env) recoveryWaitLeft() time.Duration {
	if e.Inventories == nil {
		return e.Limits.RecoveryElectionWait
	}
	return max(0, e.Inventories.since.Add(e.Limits.RecoveryElectionWait).Sub(e.Now))
}

// ListAwaiting implements `skiff quorum awaiting`. It lists the partitions that wait for inventories, the brokers that
// they wait for, and the elections that were held without some replicas.
func ListAwaiting(img *fsm.Image, env *Env, _ *controllerv1.ListAwaitingRequest) Decision[*controllerv1.ListAwaitingResponse] {
	reply := &controllerv1.ListAwaitingResponse{
		Lineage:           img.Lineage().ID.Proto(),
		Confirmed:         img.Confirmed(),
		Awaiting:          int32(img.NumAwaiting()),          //nolint:gosec // no image has so many partitions
		RecoveryElections: int32(img.NumRecoveryElections()), //nolint:gosec // the same
	}
	missing, fenced := map[int32]int32{}, map[int32]int32{}
	for id := range img.Awaiting() {
		topic, _ := img.Topic(id.Topic)
		p, _ := topic.Partition(id.Partition)
		if len(reply.GetPartitions()) == maxListed {
			env.countUnreported(img, p.Replicas, missing) // cheaper than a ballot, for up to a million partitions
			continue
		}
		b := env.newBallot(img, id, p)
		for _, broker := range b.missing {
			missing[broker]++
		}
		for _, r := range b.fenced() {
			fenced[r.broker]++
		}
		reply.Partitions = append(reply.Partitions, b.awaiting(topic))
	}
	if reply.GetAwaiting() > 0 {
		reply.WaitMs = env.recoveryWaitLeft().Milliseconds()
	}
	for _, broker := range slices.Sorted(maps.Keys(missing)) {
		b, known := img.Broker(broker)
		reply.MissingBrokers = append(reply.MissingBrokers, &controllerv1.MissingBroker{
			BrokerId: broker, Registered: known && b.Epoch != fsm.VoidEpoch, Partitions: missing[broker],
		})
	}
	for _, broker := range slices.Sorted(maps.Keys(fenced)) {
		b, _ := img.Broker(broker)
		reply.MissingBrokers = append(reply.MissingBrokers, &controllerv1.MissingBroker{
			BrokerId: broker, Registered: true, Partitions: fenced[broker], Fenced: true, Held: b.HeldFenced(),
		})
	}
	for id, e := range img.RecoveryElections() {
		if topic, ok := img.Topic(id.Topic); ok && len(reply.GetElections()) < maxListed {
			reply.Elections = append(reply.Elections, electionToProto(topic, id, e))
		}
	}
	slices.SortFunc(reply.Partitions, func(a, b *controllerv1.AwaitingPartition) int {
		return cmp.Or(strings.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartitionId(), b.GetPartitionId()))
	})
	slices.SortFunc(reply.Elections, func(a, b *controllerv1.RecoveryElection) int {
		return cmp.Or(strings.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetPartitionId(), b.GetPartitionId()))
	})
	return Decision[*controllerv1.ListAwaitingResponse]{Reply: reply}
}

// countUnreported increments missing for each replica on a broker that has sent no inventory.
func (e *Env) countUnreported(img *fsm.Image, replicas []int32, missing map[int32]int32) {
	for _, broker := range replicas {
		if e.Inventories.of(img, broker) == nil {
			missing[broker]++
		}
	}
}

// awaiting converts the ballot for a ListAwaiting reply.
func (b *ballot) awaiting(topic *fsm.Topic) *controllerv1.AwaitingPartition {
	out := &controllerv1.AwaitingPartition{
		Topic: topic.Name(), TopicId: b.id.Topic.Bytes(), PartitionId: b.id.Partition,
		Replicas: b.p.Replicas, Missing: slices.Clone(b.missing), WouldElect: noLeader,
	}
	for _, r := range b.reports {
		out.Reports = append(out.Reports, r.held.toProto(r.broker, r.present))
	}
	for _, broker := range b.unreadable {
		out.Reports = append(out.Reports,
			&controllerv1.ReplicaReport{BrokerId: broker, Present: true, LastLeaderEpoch: -1, Unreadable: true})
	}
	if b.electable() {
		out.WouldElect = b.winner.broker
	}
	return out
}

func (h *replicaLog) toProto(broker int32, present bool) *controllerv1.ReplicaReport {
	return &controllerv1.ReplicaReport{
		BrokerId: broker, Present: present, LastLeaderEpoch: h.lastLeaderEpoch, LogStartOffset: h.start, LogEndOffset: h.end,
		Unreadable: h.unreadable,
	}
}
