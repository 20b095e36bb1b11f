package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/benbjohnson/immutable"
)

// The derived indexes (I11) serve queries such as "which partitions does broker 2 lead?". They store only a count for
// each topic, and a query scans the topics with a nonzero count. An index entry for each partition would need more
// memory than the 28 bytes of the partition itself.

// hosted counts the replicas and leaders of one topic on one broker.
type hosted struct {
	replicas, led int32
}

// hostIndex holds the counts of one broker. It is immutable once its image is published.
type hostIndex struct {
	// topics has an entry only for topics with a replica on the broker.
	topics topicMap[hosted]
	// replicas and led are the totals over all topics.
	replicas, led int
}

// index holds all derived indexes of an image. Copying it takes constant time.
//
// Suppose that topic foo has three partitions:
//
//	foo-0   replicas [1 2]   leader 1
//	foo-1   replicas [2 1]   leader 1
//	foo-2   replicas [2 3]   no leader
//
// Its counts are:
//
//	hosts        broker 1: 2 replicas, 2 led; broker 2: 3 replicas, 0 led; broker 3: 1 replica, 0 led
//	leaderless   1
//	imbalanced   2
//
// LedBy(2) skips foo without reading a chunk. ISRs are not indexed, so a change of only the ISR costs nothing here. To
// find a broker's ISRs, filter PartitionsOf.
type index struct {
	// hosts is keyed by hostKey.
	hosts topicMap[*hostIndex]
	// leaderless counts each topic's partitions without a leader. imbalanced counts those that are not led by their
	// preferred replica, including the leaderless ones. Zero counts are not stored.
	leaderless, imbalanced topicMap[int32]
	// awaiting counts the partitions of each topic that await inventories; they are leaderless too.
	awaiting                                  topicMap[int32]
	numLeaderless, numImbalanced, numAwaiting int
	partitions                                int
	// collisions maps a normalName to the sorted names of the topics that have it.
	collisions *immutable.SortedMap[string, []string]
}

// hostKey converts a broker id to a topicMap key. One new topic can change the counts of hundreds of brokers, and
// topicMap handles such bulk updates with less copying than immutable.SortedMap.
func hostKey(broker int32) (key UUID) {
	binary.BigEndian.PutUint32(key[:], uint32(broker))
	return key
}

// Hosts yields the ids of the brokers that have replicas, in no particular order. They need not be registered.
func (img *Image) Hosts() iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for key := range img.index.hosts.all() {
			if !yield(int32(binary.BigEndian.Uint32(key[:]))) {
				return
			}
		}
	}
}

type compareFunc[K any] func(a, b K) int

// Compare implements immutable.Comparer.
func (f compareFunc[K]) Compare(a, b K) int { return f(a, b) }

var (
	byUUID     = compareFunc[UUID](func(a, b UUID) int { return bytes.Compare(a[:], b[:]) })
	byID       = compareFunc[int32](cmp.Compare[int32])
	byName     = compareFunc[string](cmp.Compare[string])
	byResource = compareFunc[ConfigResource](compareResources)
)

func newIndex() index {
	return index{
		collisions: immutable.NewSortedMap[string, []string](byName),
	}
}

// indexEdit updates an index. It adds up the changes of consecutive partitions of one topic and writes them together.
//
// A new topic with 1,000 partitions on three brokers thus updates three counts, instead of making 3,000 tree lookups.
// Records that alternate between topics give the same result, only more slowly.
type indexEdit struct {
	*index
	edition *edition
	// hosts holds private copies of the changed entries. finish writes them back.
	hosts map[int32]*hostIndex
	// topic is the current topic. The following fields are the pending changes to its counts.
	topic                            UUID
	hosted                           map[int32]hosted
	leaderless, imbalanced, awaiting int32
}

func (x *index) edit(e *edition) *indexEdit { return &indexEdit{index: x, edition: e} }

// indexed holds the fields of a partition that the indexes depend on.
type indexed struct {
	replicas []int32
	leader   int32
	awaits   bool
}

func (p *Partition) indexed() indexed {
	return indexed{replicas: p.Replicas, leader: p.Leader, awaits: p.AwaitingInventory}
}

func (c *chunk) indexed(i int) indexed {
	return indexed{replicas: c.replicas(i), leader: c.leader(i), awaits: c.awaits(i)}
}

// preferred returns the preferred leader, which is the first replica.
func (p *indexed) preferred() int32 {
	if len(p.replicas) == 0 {
		return NoLeader
	}
	return p.replicas[0]
}

// count adds (sign 1) or removes (sign -1) one partition.
func (x *indexEdit) count(topic UUID, p indexed, sign int32) {
	x.enter(topic)
	for _, broker := range p.replicas {
		h := x.hosted[broker]
		h.replicas += sign
		if broker == p.leader {
			h.led += sign
		}
		put(&x.hosted, broker, h)
	}
	x.partitions += int(sign)
	x.countLeader(p, sign)
}

// countLeader updates the topic counts that depend on the partition's leader.
func (x *indexEdit) countLeader(p indexed, sign int32) {
	if p.leader == NoLeader {
		x.leaderless += sign
	}
	if p.awaits {
		x.awaiting += sign
	}
	if p.leader != p.preferred() {
		x.imbalanced += sign
	}
}

// recount updates the counts for a changed partition. It has fast paths, because most changes keep the replicas and
// many keep the leader.
func (x *indexEdit) recount(topic UUID, old, now indexed) {
	if !slices.Equal(old.replicas, now.replicas) {
		x.count(topic, old, -1)
		x.count(topic, now, 1)
		return
	}
	if old.leader == now.leader && old.awaits == now.awaits {
		return
	}
	x.enter(topic)
	x.countLeader(old, -1)
	x.countLeader(now, 1)
	if old.leader != now.leader {
		x.lead(old.leader, -1)
		x.lead(now.leader, 1)
	}
}

// lead adds sign to the number of partitions that broker leads.
func (x *indexEdit) lead(broker, sign int32) {
	if broker == NoLeader {
		return
	}
	h := x.hosted[broker]
	h.led += sign
	put(&x.hosted, broker, h)
}

// enter makes topic the current topic, after writing the pending changes of the previous one.
func (x *indexEdit) enter(topic UUID) {
	if x.topic == topic {
		return
	}
	x.leave()
	x.topic = topic
}

// leave writes the pending changes of the current topic. Changes that cancel out, such as two brokers swapping
// leaderships, do not copy any node.
func (x *indexEdit) leave() {
	for broker, by := range x.hosted {
		if by != (hosted{}) {
			x.host(broker).add(x.edition, x.topic, by)
		}
	}
	clear(x.hosted)
	addCount(&x.index.leaderless, x.edition, x.topic, x.leaderless)
	addCount(&x.index.imbalanced, x.edition, x.topic, x.imbalanced)
	addCount(&x.index.awaiting, x.edition, x.topic, x.awaiting)
	x.numLeaderless += int(x.leaderless)
	x.numImbalanced += int(x.imbalanced)
	x.numAwaiting += int(x.awaiting)
	x.leaderless, x.imbalanced, x.awaiting = 0, 0, 0
}

// host returns a broker's hostIndex for writing.
func (x *indexEdit) host(broker int32) *hostIndex {
	if h, ok := x.hosts[broker]; ok {
		return h
	}
	h := &hostIndex{}
	if old, ok := x.index.hosts.get(hostKey(broker)); ok {
		*h = *old
	}
	put(&x.hosts, broker, h)
	return h
}

func (h *hostIndex) add(e *edition, topic UUID, by hosted) {
	if now := h.topics.at(e, topic); now == nil {
		h.topics.set(e, topic, by)
	} else if now.replicas, now.led = now.replicas+by.replicas, now.led+by.led; *now == (hosted{}) {
		h.topics.remove(e, topic)
	}
	h.replicas += int(by.replicas)
	h.led += int(by.led)
}

// finish writes all pending changes. The edit must not be used afterwards.
func (x *indexEdit) finish() {
	x.leave()
	for broker, h := range x.hosts {
		if h.topics.len() == 0 {
			x.index.hosts.remove(x.edition, hostKey(broker))
		} else {
			x.index.hosts.set(x.edition, hostKey(broker), h)
		}
	}
}

// addCount adds to a topic's count. It removes a zero count, so that queries on a healthy cluster have nothing to scan.
func addCount(m *topicMap[int32], e *edition, topic UUID, by int32) {
	if by == 0 {
		return
	}
	now, _ := m.get(topic)
	if now+by == 0 {
		m.remove(e, topic)
	} else {
		m.set(e, topic, now+by)
	}
}

// addTopic indexes a topic that is not in the index yet.
func (x *indexEdit) addTopic(t *Topic) {
	for i := range t.count {
		c, at := t.at(i)
		x.count(t.id, c.indexed(at), 1)
	}
	x.addName(t.name)
}

// addName adds a topic name to the collision index.
func (x *index) addName(name string) {
	normal, may := normalName(name)
	if !may {
		return
	}
	names, _ := x.collisions.Get(normal)
	names = append(slices.Clone(names), name)
	slices.Sort(names)
	x.collisions = x.collisions.Set(normal, names)
}

// removeName is the reverse of addName.
func (x *index) removeName(name string) {
	normal, may := normalName(name)
	if !may {
		return
	}
	names, _ := x.collisions.Get(normal)
	names = slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name })
	if len(names) == 0 {
		x.collisions = x.collisions.Delete(normal)
		return
	}
	x.collisions = x.collisions.Set(normal, names)
}
