package consumer

import (
	"slices"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/fsm"
)

// reconcile moves a member one step towards its target (KIP-848).
func (d *Draft) reconcile(m *member, owned ownedList) {
	if owned.mayHave(m.revoking) {
		return
	}
	wanted := d.g.subscribedTarget(m, d.env.Image)
	next := &assignment{epoch: m.epoch, previousEpoch: m.epoch}
	for _, p := range m.assigned {
		if _, stays := slices.BinarySearchFunc(wanted, p.Partition, assignor.Compare); stays {
			next.assigned = append(next.assigned, p)
		} else {
			next.revoking = append(next.revoking, p)
		}
	}
	if owned.mayHave(next.revoking) {
		d.put(change{assignmentKey, m.id, next})
		return
	}
	next.epoch, next.revoking = d.g.targetEpoch.number, nil
	for _, p := range wanted {
		if _, has := findGrant(m.assigned, p); has {
			continue
		}
		if d.g.isFreeFor(m, p) {
			next.assigned = append(next.assigned, grant{p, next.epoch})
		} else {
			next.incomplete = true
		}
	}
	slices.SortFunc(next.assigned, compareGrants)
	if next.epoch != m.epoch || next.incomplete != m.incomplete || len(m.revoking) > 0 || !slices.Equal(next.assigned, m.assigned) {
		d.put(change{assignmentKey, m.id, next})
	}
}

// isFreeFor reports whether no other member owns a partition that m is not assigned (I30).
func (g *Group) isFreeFor(m *member, p assignor.Partition) bool {
	_, own := findGrant(m.revoking, p)
	return g.owners[p] == 0 || own && g.owners[p] == 1
}

// subscribedTarget returns the member's target without the topics that it has unsubscribed from since the target was
// computed. A client must not receive those.
func (g *Group) subscribedTarget(m *member, img *fsm.Image) []assignor.Partition {
	wanted := make([]assignor.Partition, 0, len(m.wanted))
	subscribed := false
	for i, p := range m.wanted {
		if i == 0 || p.Topic != m.wanted[i-1].Topic {
			t, exists := img.Topic(p.Topic)
			subscribed = exists && (contains(m.topics, t.Name()) || contains(g.matches(m.regex), t.Name()))
		}
		if subscribed {
			wanted = append(wanted, p)
		}
	}
	return wanted
}

func contains(sorted []string, name string) bool {
	_, found := slices.BinarySearch(sorted, name)
	return found
}
