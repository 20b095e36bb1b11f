package controller

import (
	"cmp"
	"slices"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/planner"
)

// growthWait is how long a broker must be active before an internal topic grows. Brokers that start together are then
// considered together, so the replicas can go to different racks.
const growthWait = 5 * time.Second

var internalTopics = []string{fsm.OffsetsTopic, fsm.TransactionsTopic}

// growInternalTopics adds replicas to the internal topics that were created with too few brokers, in every balance
// mode. It deletes the topic's target once all partitions have reached it.
//
// min.insync.replicas needs no change. It is capped at the replicas that are not being added, so it rises for each
// partition at the moment that the new replicas are in sync.
func (e *Env) growInternalTopics(s *survey) []*metadatav1.Batch {
	for _, name := range internalTopics {
		topic, exists := s.img.TopicByName(name)
		target := topicconfig.TargetReplicasOf(s.img, name)
		if !exists || target == 0 {
			continue
		}
		moves := &moving{view: newView(s.img), env: e, room: newRoom(s.img, e.UsageReports)}
		g := &replicaGrowth{survey: s, moves: moves, topic: topic, target: target, held: map[int32]int{}}
		if batches := g.decide(); len(batches) > 0 {
			return batches
		}
	}
	return nil
}

// replicaGrowth holds the state of growInternalTopics for one topic.
type replicaGrowth struct {
	*survey
	moves  *moving
	topic  *fsm.Topic
	target int
	// held counts the topic's replicas on each broker.
	held map[int32]int
	// open lists the brokers that can receive a replica.
	open    []int32
	records []*metadatav1.Record
}

func (g *replicaGrowth) decide() []*metadatav1.Batch {
	env, name, reached := g.moves.env, g.topic.Name(), true
	for _, p := range g.topic.Partitions() {
		reached = reached && len(p.Replicas)-len(p.Adding) >= g.target
		for _, id := range p.Replicas {
			g.held[id]++
		}
	}
	if reached {
		return env.endGrowth(g.img, name,
			reason("target_replicas_reached", "each partition of %s has %s", name, counted(g.target, "replica")))
	}
	for b := range g.img.Brokers() {
		if b.Active() && b.AcceptsReplicas() && !g.isFull(b.ID) {
			g.open = append(g.open, b.ID)
		}
	}
	g.open = without(g.open, env.UsageReports.Missing(g.img)...)
	for n, p := range g.topic.Partitions() {
		id, before := fsm.PartitionID{Topic: g.topic.ID(), Partition: n}, len(g.records)
		if len(p.Removing) > 0 || p.Leader == noLeader || before >= maxMovesPerRound {
			continue
		}
		if !g.maybeDropStuck(id, &p) {
			g.addReplicas(n, p.Replicas)
		}
		if len(g.records) > before && mayMarkMoves(g.img, len(g.records)) {
			g.records = append(g.records, env.mark(movedKey(id)).Record()) // see addedByBalancer
		}
	}
	return env.batches(g.img, reason(BalanceReasonPrefix+string(planner.MoveReplicationFactor),
		"%s has %s=%d, and brokers %v can receive replicas", name, topicconfig.TargetReplicas, g.target, g.open), g.records)
}

func (g *replicaGrowth) isFull(broker int32) bool {
	d := g.moves.room.disks[broker]
	b, ok := g.img.Broker(broker)
	return d != nil && d.smallest <= 0 || ok && len(b.UnwritableDirectories) > 0
}

// maybeDropStuck gives up the copies that cannot finish, so that the others can complete the move.
func (g *replicaGrowth) maybeDropStuck(id fsm.PartitionID, p *fsm.Partition) bool {
	rest := slices.DeleteFunc(slices.Clone(p.Replicas), func(b int32) bool {
		down := !g.brokers[b].active && g.unchangedFor(b) >= g.Settle
		return !slices.Contains(p.ISR, b) && addedByBalancer(g.img, id, p, b) &&
			(down || g.isFull(b) || !hasOnline(g.img, p, b))
	})
	return len(rest) < len(p.Replicas) && g.maybeReassign(id.Partition, rest)
}

// maybeReassign sets the replicas of a partition, unless that is refused, for example for lack of room.
func (g *replicaGrowth) maybeReassign(partition int32, to []int32) bool {
	rec, refused := g.moves.move(&controllerv1.Reassignment{Topic: g.topic.Name(), PartitionId: partition, Replicas: &metadatav1.BrokerIDs{Ids: to}})
	if rec != nil {
		g.records = append(g.records, changeRecord(rec))
	}
	return refused == nil
}

// addReplicas starts the reassignment of one partition. It prefers a new rack, and then the broker with the fewest
// replicas of the topic.
// It also rotates the list, because the first broker would otherwise stay the coordinator of all groups.
func (g *replicaGrowth) addReplicas(partition int32, replicas []int32) {
	open := without(g.open, replicas...)
	if allOf(open, func(id int32) bool { return g.unchangedFor(id) < growthWait }) {
		return
	}
	with := func(id int32) []int32 { return append(slices.Clone(replicas), id) }
	for len(open) > 0 && len(replicas) < g.target {
		best := slices.MinFunc(open, func(a, b int32) int {
			return cmp.Or(countRacks(g.img, with(b))-countRacks(g.img, with(a)), g.held[a]-g.held[b])
		})
		open = without(open, best)
		to, first := with(best), int(partition)%(len(replicas)+1)
		if to = slices.Concat(to[first:], to[:first]); g.maybeReassign(partition, to) {
			replicas = to
			g.held[best]++
		}
	}
}

func (e *Env) endGrowth(img *fsm.Image, topic string, why *metadatav1.Reason) []*metadatav1.Batch {
	return e.batches(img, why,
		[]*metadatav1.Record{configRecord(fsm.TopicResource(topic), topicconfig.TargetReplicas, "", false)})
}

// endLoweredGrowth deletes the target of the topics from which an operator's reassignments take replicas. The
// controller would otherwise add them again, and the second of two brokers could never be removed.
func (m *moving) endLoweredGrowth() (batches []*metadatav1.Batch) {
	for _, name := range internalTopics {
		topic, exists := m.img.TopicByName(name)
		if !exists || topicconfig.TargetReplicasOf(m.img, name) == 0 {
			continue
		}
		for n, was := range topic.Partitions() {
			now, _ := m.partition(fsm.PartitionID{Topic: topic.ID(), Partition: n})
			if len(now.Replicas)-len(now.Removing) < len(was.Replicas)-len(was.Adding) {
				batches = append(batches, m.env.endGrowth(m.img, name,
					reason("target_replicas_deleted", "an operator lowers the replication factor of %s", name))...)
				break
			}
		}
	}
	return batches
}

// checkTargetReplicas refuses a target for a topic that growInternalTopics does not visit.
func checkTargetReplicas(topic string, configs map[string]string) *controllerv1.Error {
	if _, set := configs[topicconfig.TargetReplicas]; set && !slices.Contains(internalTopics, topic) {
		return itemError(controllerv1.ErrorCode_ERROR_CODE_INVALID_CONFIG,
			"%s is only for the topics %v; add replicas to %s with `skiff reassign plan --replication-factor 3`",
			topicconfig.TargetReplicas, internalTopics, topic)
	}
	return nil
}
