package controller

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// placer assigns replicas to new partitions, with the algorithm of Kafka's StripedReplicaPlacer. Replicas are always on
// different brokers, and the first is always unfenced. Spreading them over racks takes priority over balancing brokers.
//
// It takes one broker from each rack in turn, and starts one rack later for each partition. With racks A, B and C of
// two brokers each:
//
//	partition 0: A1 B1 C1
//	partition 1: B2 C2 A2
//	partition 2: C1 A1 B1
//
// Starting points are random, so that many small topics do not all begin on the same broker. Existing load is ignored;
// package planner corrects that.
//
// Racks of unequal size give unequal load. With one broker in rack A, three in rack B and two replicas, the broker in A
// has a replica of every partition.
type placer struct {
	rand     *rand.Rand
	racks    []*rack
	unfenced int
	usable   int
	// epoch counts the partitions placed since the last shuffle. Each ring advances its start when the epoch changes.
	epoch int
	// offset is the index of the rack where the next partition starts.
	offset int
}

// rack holds the brokers of one rack. Brokers without a rack form an unnamed one, which sorts first.
type rack struct {
	name             string
	named            bool
	unfenced, fenced ring
}

// ring is a circular list that returns each broker at most once per partition.
//
// The ring resets itself when it sees a new epoch, so a placement touches only the racks that it uses. With ids [4 5
// 6], one partition draws them as 4, 5, 6 and the next as 5, 6, 4.
type ring struct {
	ids    []int32
	epoch  int
	index  int
	offset int
}

// next returns the next broker, or false if all have been used in this epoch.
func (r *ring) next(epoch int) (int32, bool) {
	if len(r.ids) == 0 {
		return 0, false
	}
	if r.epoch != epoch {
		r.epoch, r.index, r.offset = epoch, 0, (r.offset+1)%len(r.ids)
	}
	if r.index >= len(r.ids) {
		return 0, false
	}
	id := r.ids[(r.index+r.offset)%len(r.ids)]
	r.index++
	return id, true
}

func (r *ring) shuffle(rnd *rand.Rand) {
	rnd.Shuffle(len(r.ids), func(i, j int) { r.ids[i], r.ids[j] = r.ids[j], r.ids[i] })
}

// next returns the rack's next broker, unfenced ones first.
func (k *rack) next(epoch int) (int32, bool) {
	if id, ok := k.unfenced.next(epoch); ok {
		return id, true
	}
	return k.fenced.next(epoch)
}

// newPlacer uses every broker that accepts new replicas and is not shutting down. Fenced brokers come last within their
// rack. They are included so that topics can be created with the full replication factor during a restart. That
// includes a broker whose controlled shutdown is over: it keeps the flag until it registers again.
func newPlacer(img *fsm.Image, rnd *rand.Rand) *placer {
	p := &placer{rand: rnd}
	for b := range img.Brokers() { // in id order, so the result is deterministic
		if b.InControlledShutdown && !b.Fenced || !b.AcceptsReplicas() {
			continue
		}
		k := p.rackOf(b)
		p.usable++
		if b.Fenced || b.Unwritable(fsm.UnassignedDirectory) && otherAcceptsWrites(img) {
			k.fenced.ids = append(k.fenced.ids, b.ID)
		} else {
			k.unfenced.ids = append(k.unfenced.ids, b.ID)
			p.unfenced++
		}
	}
	slices.SortFunc(p.racks, func(a, b *rack) int {
		if a.named != b.named {
			return cmp.Compare(index(a.named), index(b.named))
		}
		return cmp.Compare(a.name, b.name)
	})
	for _, k := range p.racks {
		k.fenced.start(rnd)
		k.unfenced.start(rnd)
	}
	if len(p.racks) > 0 {
		p.offset = rnd.IntN(len(p.racks))
	}
	return p
}

// otherAcceptsWrites reports whether an active broker accepts new replicas and can write. Brokers that cannot write
// then come last, like fenced ones.
func otherAcceptsWrites(img *fsm.Image) bool {
	for b := range img.Brokers() {
		if b.Active() && b.AcceptsReplicas() && !b.Unwritable(fsm.UnassignedDirectory) {
			return true
		}
	}
	return false
}

func index(b bool) int {
	if b {
		return 1
	}
	return 0
}

func (r *ring) start(rnd *rand.Rand) {
	if len(r.ids) > 0 {
		r.offset = rnd.IntN(len(r.ids))
	}
}

func (p *placer) rackOf(b *fsm.Broker) *rack {
	for _, k := range p.racks {
		if k.named == b.HasRack && k.name == b.Rack {
			return k
		}
	}
	k := &rack{name: b.Rack, named: b.HasRack}
	p.racks = append(p.racks, k)
	return k
}

// check returns an error if the cluster cannot hold that many replicas of a partition.
func (p *placer) check(replicationFactor int) error {
	switch {
	case replicationFactor <= 0:
		return fmt.Errorf("replication factor %d is not positive", replicationFactor)
	case p.usable == 0:
		return errors.New("no broker accepts new replicas: none is registered, or all are shutting down, cordoned, drained or fenced by an operator")
	case p.unfenced == 0:
		return fmt.Errorf("all %d usable brokers are fenced; see `skiff broker list`", p.usable)
	case replicationFactor > p.usable:
		return fmt.Errorf("replication factor %d is larger than the number of usable brokers (%d)",
			replicationFactor, p.usable)
	}
	return nil
}

// place returns the replicas of the next partition. The caller must run check first, or place may loop forever.
func (p *placer) place(replicationFactor int) []int32 {
	if p.epoch == p.unfenced && p.unfenced > 1 {
		p.shuffle()
		p.epoch = 0
	}
	if p.offset == len(p.racks) {
		p.offset = 0
	}
	first, leader := p.first()
	replicas := append(make([]int32, 0, replicationFactor), leader)
	for at := p.offset; len(replicas) < replicationFactor; at = (at + 1) % len(p.racks) {
		if at == first {
			first = -1 // skip the leader's rack in the first round
			continue
		}
		if id, ok := p.racks[at].next(p.epoch); ok {
			replicas = append(replicas, id)
		}
	}
	p.epoch++
	p.offset++
	return replicas
}

// first picks the preferred leader from the next rack that has an unfenced broker.
func (p *placer) first() (rackIndex int, broker int32) {
	for at := p.offset; ; at = (at + 1) % len(p.racks) {
		if id, ok := p.racks[at].unfenced.next(p.epoch); ok {
			return at, id
		}
	}
}

// shuffle varies which brokers share partitions. With a fixed order, one neighbor would inherit all the leaderships of
// a failed broker.
func (p *placer) shuffle() {
	p.rand.Shuffle(len(p.racks), func(i, j int) { p.racks[i], p.racks[j] = p.racks[j], p.racks[i] })
	for _, k := range p.racks {
		k.fenced.shuffle(p.rand)
		k.unfenced.shuffle(p.rand)
	}
}
