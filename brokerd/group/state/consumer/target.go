package consumer

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/skiffmq/skiff/brokerd/group/state/assignor"
	"github.com/skiffmq/skiff/fsm"
)

// refresh raises the group epoch if changed is set or the subscribed topics have changed. Then it computes a new
// target, if that is due and the budget of the sender's host has room.
func (d *Draft) refresh(host string, changed bool) {
	g := d.g
	if d.probe {
		return
	}
	if changed || g.topicsHash(d.env.Image) != g.epoch.topicsHash {
		d.raiseEpoch()
	}
	// A time in the future comes from the clock of another coordinator, and must not stop the group.
	age := d.env.Now.Sub(time.UnixMilli(g.targetEpoch.timeMs))
	due := d.first || age < 0 || age >= d.timeouts.Assignment
	if g.targetEpoch.number < g.epoch.number && due && d.counts.Assignments == 0 && d.hasRoomForTarget(host) {
		d.assign()
	}
}

func (d *Draft) raiseEpoch() {
	d.put(change{kind: epochKey, value: &groupEpoch{number: d.g.epoch.number + 1, topicsHash: d.g.topicsHash(d.env.Image)}})
}

// topicsHash returns a hash of the ids and partition counts of the subscribed topics. It is 0 if none of them exists.
// Most heartbeats find it cached.
func (g *Group) topicsHash(img *fsm.Image) int64 {
	if g.hashedAt == img.NextOffset() {
		return g.hashed
	}
	g.hashed, g.hashedAt = 0, img.NextOffset()
	for name := range g.topics {
		if t, exists := img.TopicByName(name); exists {
			id := t.ID()
			sum := sha256.Sum256(binary.BigEndian.AppendUint32(id[:], uint32(t.NumPartitions())))
			g.hashed += int64(binary.BigEndian.Uint64(sum[:])) // a sum does not depend on the order of the map
		}
	}
	return g.hashed
}

// assignor returns the name of the assignor that most members ask for.
// The order of group.consumer.assignors breaks a tie.
func (g *Group) assignor(cfg *Config) string {
	best := cfg.Assignors[0]
	for _, name := range cfg.Assignors {
		if g.votes[name] > g.votes[best] {
			best = name
		}
	}
	return best
}

// assign computes the target for the group epoch. It writes only the members whose target changes.
func (d *Draft) assign() {
	g := d.g
	members := g.inOrder()
	input := assignor.Group{Members: make([]assignor.Member, len(members))}
	indexes := map[[sha256.Size]byte]int{}
	for i, m := range members {
		index, known := indexes[m.subscription]
		if !known {
			index = len(input.Subscriptions)
			indexes[m.subscription] = index
			input.Subscriptions = append(input.Subscriptions, g.subscribedTopics(m, d.env.Image))
		}
		input.Members[i] = assignor.Member{Subscription: index, Previous: m.wanted}
	}
	for i, wanted := range assignor.Named(g.assignor(d.env.Config))(input) {
		if !slices.Equal(wanted, members[i].wanted) {
			d.put(change{targetKey, members[i].id, &target{wanted}})
		}
	}
	d.put(change{kind: targetEpochKey, value: &targetEpoch{number: g.epoch.number, timeMs: d.env.Now.UnixMilli()}})
	d.counts.Assignments++
}

// subscribedTopics lists the existing topics of a member's subscription.
func (g *Group) subscribedTopics(m *member, img *fsm.Image) []assignor.Topic {
	names := slices.Concat(m.topics, g.matches(m.regex))
	slices.Sort(names)
	var topics []assignor.Topic
	for _, name := range slices.Compact(names) {
		if t, exists := img.TopicByName(name); exists {
			topics = append(topics, assignor.Topic{ID: t.ID(), Partitions: t.NumPartitions()})
		}
	}
	return topics
}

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
	if next.epoch != m.epoch || next.incomplete != m.incomplete ||
		len(m.revoking) > 0 || !slices.Equal(next.assigned, m.assigned) {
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
