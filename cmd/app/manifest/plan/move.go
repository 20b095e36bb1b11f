package plan

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/skiffmq/skiff/cmd/app/manifest"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// move gives each partition a number of replicas, and reports whether the plan changes any. It does not use package
// planner, which needs the quorum's metadata and removes no replica. The balancer evens out the bytes later.
func (b *builder) move(r fsm.ConfigResource, live manifest.LiveTopic, factor int32) bool {
	least, most := live.Factors()
	if least == factor && most == factor {
		return false
	}
	change := factorChange(most, factor)
	if least < most {
		change.Old = new(fmt.Sprint(least, " to ", most))
	}
	s := b.step(Move, r, change)
	settled := func(p manifest.Partition) bool { // a move always has a replica that is not in sync
		return len(p.Replicas) < int(factor) || len(p.Replicas) > int(factor) && len(p.ISR) == len(p.Replicas)
	}
	if b.have.MovesHidden && !slices.ContainsFunc(live.Partitions, settled) { // a move must not stop the other steps
		b.skip(s, "check again later; changing the replication factor needs Alter on the cluster",
			"a partition has %d replicas, not %d; it may be moving, which only Describe on the cluster shows", most, factor)
		return false
	}
	var items []proto.Message
	for i, p := range live.Partitions {
		if len(p.Replicas) == int(factor) {
			continue
		}
		replicas := b.resize(p, int(factor))
		if len(replicas) < int(factor) {
			b.impossible(s, "start more brokers, or lower replication_factor",
				"it needs %d replicas, but only %d brokers can have one", factor, len(replicas))
			return false
		}
		items = append(items, &controllerv1.Reassignment{
			Topic: r.Name, PartitionId: int32(i), Replicas: &metadatav1.BrokerIDs{Ids: replicas},
		})
	}
	return b.add(s, items...)
}

func factorChange(old, now int32) *Change {
	c := &Change{Key: KeyReplicationFactor, Old: new(fmt.Sprint(old)), New: new(fmt.Sprint(now))}
	if now < old {
		c.Risk = "fewer replicas survive fewer failures"
	}
	return c
}

// resize returns the new replicas of a partition, or fewer if there are too few brokers. It keeps the replicas that are
// in sync first. Then it prefers unused racks, the preferred leader, and brokers with few replicas.
func (b *builder) resize(p manifest.Partition, factor int) (chosen []int32) {
	candidates := slices.Clone(p.Replicas)
	if len(p.Replicas) < factor {
		chosen = slices.Clone(p.Replicas)
		candidates = slices.DeleteFunc(b.brokerIDs(), func(id int32) bool {
			return !b.have.Brokers[id].Open || slices.Contains(chosen, id)
		})
	}
	for _, id := range p.Replicas {
		b.load[id]--
	}
	rank := func(id int32) []int {
		sameRack := func(other int32) bool { return b.have.Brokers[other].Rack == b.have.Brokers[id].Rack }
		return []int{
			oneIf(!slices.Contains(p.ISR, id)), oneIf(slices.ContainsFunc(chosen, sameRack)),
			oneIf(slices.Index(p.Replicas, id) != 0), b.load[id], int(id),
		}
	}
	for len(chosen) < factor && len(candidates) > 0 {
		best := slices.MinFunc(candidates, func(x, y int32) int { return slices.Compare(rank(x), rank(y)) })
		chosen = append(chosen, best)
		candidates = slices.DeleteFunc(candidates, func(id int32) bool { return id == best })
	}
	for _, id := range chosen {
		b.load[id]++
	}
	if len(p.Replicas) > factor { // keep the order, which says who leads
		return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return !slices.Contains(chosen, id) })
	}
	return chosen
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func replicasByBroker(s *manifest.State) map[int32]int {
	load := map[int32]int{}
	for _, t := range s.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				load[id]++
			}
		}
	}
	return load
}
