package fsm

import (
	"fmt"
	"math"
	"slices"
)

// VoidEpoch is the broker epoch of a registration that an earlier lineage made. It is legal only for a fenced broker,
// no call with it is served, and the broker registers anew, also the same incarnation.
const VoidEpoch int64 = -1

// What a birth adds to the numbers of the image, for each lineage number that it goes on by. The image may be older than
// what brokers and clients have seen, and by how much nobody knows; the steps are wider than any lineage gets in its life.
// They are taken for each number because one file may be restored twice: what the first of the two lineages gave out is
// then not in it, and the second is told of the first by its number.
const (
	// lineageOffsets is the number of metadata offsets that belong to each lineage number.
	lineageOffsets = 1 << 44
	// lineageEpochs is the number of controller epochs that belong to each lineage number.
	lineageEpochs = 1 << 20
	// lineageProducerIDs are left out of what is given to producers.
	lineageProducerIDs = 1 << 32
	// partitionEpochs are left out of the leader epochs and of the partition epochs.
	partitionEpochs = 1 << 16
	// maxLineageNumber keeps a lineage's offsets below 2^63.
	maxLineageNumber = math.MaxInt64/lineageOffsets - 1
)

// LineageParams says what lineage begins, and what is known of the lineages before it besides the image that it begins from.
type LineageParams struct {
	// ClusterID of the cluster from now on: the image's own or a new one.
	ClusterID string
	// UUID of the lineage that begins.
	UUID UUID
	// Number of the lineage, greater than any that a witness shows; 0 for one more than the image's.
	Number uint64
	// KnownNextOffset is the greatest next metadata offset that a witness shows, 0 for none.
	KnownNextOffset int64
	// KnownEpoch is the greatest controller epoch that a witness shows, 0 for none.
	KnownEpoch int64
	// Replaced are lineages that the image does not continue, and whose place the new one takes all the same, such as an
	// earlier restore of the same snapshot: they become ancestors too, so that their brokers follow by themselves.
	Replaced []Ancestor
}

// StartLineage begins a new lineage from an image. Whatever an earlier lineage gave out (metadata offsets, controller epochs,
// leader epochs, partition epochs, broker epochs, producer ids) is not given out again (I6, I9), also when the image is
// older than the last of it. The new lineage trusts no leader and no ISR: every partition awaits the inventories of its
// replicas. It is unconfirmed until a LineageConfirmed is folded.
func StartLineage(img *Image, b LineageParams) (*Image, error) {
	g, err := img.guard.nextLineage(b)
	if err != nil {
		return nil, fmt.Errorf("rebirth: %w", err)
	}
	a := newImageBuilder()
	for b := range img.Brokers() {
		a.brokers.Set(b.ID, b.voided())
	}
	for t := range img.Topics() {
		if err := a.addRestoredTopic(t, g.lineage.ID.Number-img.lineage.ID.Number); err != nil {
			return nil, fmt.Errorf("rebirth: %w", err)
		}
	}
	// What is not named here stays as it is.
	next := *img
	next.guard = g
	built := a.image(g, sum{})
	next.brokers, next.controllers, next.recoveries = built.brokers, built.controllers, built.recoveries
	next.topics, next.names, next.index = built.topics, built.names, built.index
	next.objects = next.sumObjects()
	next.seal()
	return &next, nil
}

// nextLineage is the guard's state at the birth of a lineage.
func (g *guard) nextLineage(b LineageParams) (guard, error) {
	number, err := g.nextLineageNumber(b)
	if err != nil {
		return guard{}, err
	}
	if _, err := ParseUUID(b.ClusterID); err != nil {
		return guard{}, fmt.Errorf("cluster id: %w", err)
	}
	if b.UUID.IsZero() || g.lineage.contains(b.UUID) {
		return guard{}, fmt.Errorf("lineage uuid %s is zero or names an earlier lineage", b.UUID)
	}
	ancestors, err := g.nextAncestors(b)
	if err != nil {
		return guard{}, err
	}
	next := max(g.nextOffset, b.KnownNextOffset, int64(number)*lineageOffsets)
	epochBase := max(g.controllerEpoch, g.epochBase, b.KnownEpoch, int64(number)*lineageEpochs)
	producerIDs := int64(number-g.lineage.ID.Number) * lineageProducerIDs //nolint:gosec // maxLineageNumber bounds it
	if next > math.MaxInt64-lineageOffsets || epochBase > math.MaxInt64-2*lineageEpochs || g.nextProducerID > math.MaxInt64-producerIDs {
		return guard{}, fmt.Errorf("next metadata offset %d, controller epoch %d or next producer id %d leaves no room", next, epochBase, g.nextProducerID)
	}
	return guard{
		clusterID:       b.ClusterID,
		lineage:         Lineage{ID: LineageID{Number: number, UUID: b.UUID}, Ancestors: ancestors},
		nextOffset:      next,
		epochBase:       epochBase + lineageEpochs,
		claimOffset:     -1,
		lastBatchTimeMs: g.lastBatchTimeMs,
		nextProducerID:  g.nextProducerID + producerIDs,
		unconfirmed:     true,
		digestVersion:   NewestDigest,
	}, nil
}

// nextAncestors are the ancestors of the lineage that begins: those of the image, the image's own, and those that it replaces.
func (g *guard) nextAncestors(b LineageParams) ([]Ancestor, error) {
	if n := len(g.lineage.Ancestors) + 1 + len(b.Replaced); n > maxAncestors {
		return nil, fmt.Errorf("lineage %s has %d ancestors already, and would have %d, at most %d", g.lineage.ID, len(g.lineage.Ancestors), n, maxAncestors)
	}
	ancestors := append(slices.Clone(g.lineage.Ancestors), Ancestor{UUID: g.lineage.ID.UUID, ForkOffset: g.nextOffset})
	for _, r := range b.Replaced {
		if r.UUID.IsZero() || r.UUID == b.UUID || r.ForkOffset < 0 || slices.ContainsFunc(ancestors, func(a Ancestor) bool { return a.UUID == r.UUID }) {
			return nil, fmt.Errorf("the replaced lineage %s, forked at %d, is none, or an ancestor already", r.UUID, r.ForkOffset)
		}
		ancestors = append(ancestors, r)
	}
	return ancestors, nil
}

func (g *guard) nextLineageNumber(b LineageParams) (uint64, error) {
	number := b.Number
	if number == 0 {
		number = g.lineage.ID.Number + 1
	}
	if number <= g.lineage.ID.Number || number > maxLineageNumber {
		return 0, fmt.Errorf("lineage number %d after %d, at most %d", number, g.lineage.ID.Number, maxLineageNumber)
	}
	return number, nil
}

// contains reports whether u names the lineage or one of its ancestors.
func (l Lineage) contains(u UUID) bool {
	return l.ID.UUID == u || slices.ContainsFunc(l.Ancestors, func(a Ancestor) bool { return a.UUID == u })
}

// voided is the registration in a new lineage: known, and void until the broker registers again.
func (b *Broker) voided() *Broker {
	c := *b
	c.Epoch = VoidEpoch
	c.Fenced = true
	c.InControlledShutdown = false
	return &c
}

// addRestoredTopic takes a topic over with no leader and no ISR.
func (a *imageBuilder) addRestoredTopic(t *Topic, lineages uint64) error {
	a.beginTopic(t.id, t.name)
	for i, p := range t.Partitions() {
		if err := p.resetForRestore(lineages); err != nil {
			return fmt.Errorf("%s: %w", partitionName{t.name, i}, err)
		}
		a.addPartition(&p)
	}
	return nil
}

// resetForRestore takes from a partition what only the lineages before can vouch for.
func (p *Partition) resetForRestore(lineages uint64) error {
	if lineages >= math.MaxInt32/partitionEpochs || uint64(max(p.LeaderEpoch, p.PartitionEpoch)) > math.MaxInt32-(lineages+1)*partitionEpochs { //nolint:gosec // epochs are not negative
		return fmt.Errorf("leader epoch %d or partition epoch %d leaves no room for a new lineage", p.LeaderEpoch, p.PartitionEpoch)
	}
	step := int32(lineages) * partitionEpochs //nolint:gosec // bounded above
	p.LeaderEpoch += step
	p.PartitionEpoch += step
	p.Leader, p.ISR, p.ELR, p.LastKnownELR = NoLeader, nil, nil, nil
	p.Recovering, p.AwaitingInventory = false, true
	return nil
}

// NextEpoch is a leader epoch above every one that any partition has had, also one that is gone and of which nobody is left to
// tell (I9). A partition begins at FirstEpoch, or at the NextEpoch of its time when it comes back, and each new leader epoch takes
// a record: none is above the number of records since the first lineage, plus the steps of the births. After 2^29 records it stays
// where it is, and only what the logs tell counts.
func (img *Image) NextEpoch() int32 {
	records := img.nextOffset % lineageOffsets
	for _, a := range img.lineage.Ancestors {
		records += a.ForkOffset % lineageOffsets
	}
	return img.FirstEpoch() + int32(min(records, 1<<29)) //nolint:gosec // bounded
}

// FirstEpoch is the leader epoch and the partition epoch of a partition that is added to a topic. An earlier lineage may have
// added it before, after the snapshot that this one began with was taken: what was given out then is below (I9). It is 0 in
// the first lineage.
func (img *Image) FirstEpoch() int32 {
	lineages := min(max(img.lineage.ID.Number, 1)-1, math.MaxInt32/partitionEpochs-1)
	return int32(lineages) * partitionEpochs //nolint:gosec // bounded above
}
