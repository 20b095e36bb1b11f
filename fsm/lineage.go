package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// LineageID identifies one unbroken history of the metadata log. Every restore starts a new lineage, much as a
// PostgreSQL recovery starts a new timeline. Nodes compare lineages so that they never mix entries of two histories.
type LineageID struct {
	// Number starts at 1 and increases with every restore.
	Number uint64
	// UUID distinguishes independent restores that chose the same number.
	UUID UUID
}

// String returns number and uuid, for example "1/q83vEjRWeJASNFZ4kBI0Vg".
func (id LineageID) String() string { return fmt.Sprintf("%d/%s", id.Number, id.UUID) }

// IsZero reports whether id is unset.
func (id LineageID) IsZero() bool { return id == LineageID{} }

// Proto returns the protobuf form.
func (id LineageID) Proto() *metadatav1.LineageID {
	return &metadatav1.LineageID{Number: id.Number, Uuid: id.UUID.Bytes()}
}

// LineageIDFromProto converts the protobuf form. It returns an error if p is nil or malformed.
func LineageIDFromProto(p *metadatav1.LineageID) (LineageID, error) {
	if p == nil {
		return LineageID{}, errors.New("lineage is absent")
	}
	u, err := requireUUID("lineage uuid", p.GetUuid())
	if err != nil {
		return LineageID{}, err
	}
	if p.GetNumber() == 0 {
		return LineageID{}, errors.New("lineage number is 0")
	}
	return LineageID{Number: p.GetNumber(), UUID: u}, nil
}

// Ancestor is a lineage that another one continues.
type Ancestor struct {
	// UUID is the ancestor's LineageID.UUID.
	UUID UUID
	// ForkOffset is the first metadata offset of the ancestor that the descendant does not contain.
	ForkOffset int64
}

// Lineage is a lineage id together with its ancestors.
//
// For example, a quorum is lost at offset 900 and restored from a snapshot that ends before offset 500:
//
//	lineage 1   ------------ 500 - - - - 900     500 to 900 are lost
//	                          |
//	lineage 2                 +---------------   Ancestors: [{lineage 1, ForkOffset 500}]
//
// A broker that followed lineage 1 to its end has records that lineage 2 lacks. No entry can undo them, so the broker
// needs a whole new image. The ancestors show that this image is a restore of its own history.
type Lineage struct {
	ID LineageID
	// Ancestors is ordered oldest first. It is shared between images and must not be modified.
	Ancestors []Ancestor
}

// Descends reports whether from is one of the ancestors of l. A lineage is not its own ancestor.
func (l Lineage) Descends(from LineageID) bool {
	for _, a := range l.Ancestors {
		if a.UUID == from.UUID {
			return l.ID.Number > from.Number
		}
	}
	return false
}

// Unrelated returns those of other and its ancestors that are not in the history of l, oldest first. A restore from l
// passes them as LineageParams.Replaced. next is the next metadata offset of l.
//
// For example, lineage 2 was restored from lineage 1 at offset 500. The operator now restores an older snapshot of
// lineage 1, with next offset 300. The result is [{lineage 2, ForkOffset 300}], because the two histories share only
// the records below 300.
func (l Lineage) Unrelated(other Lineage, next int64) []Ancestor {
	// The shared history ends where either side first forked from the last common ancestor.
	fork := int64(0)
	var list []Ancestor
	for _, a := range other.Ancestors {
		if !l.contains(a.UUID) {
			list = append(list, a)
			continue
		}
		fork = min(a.ForkOffset, next)
		if i := slices.IndexFunc(l.Ancestors, func(o Ancestor) bool { return o.UUID == a.UUID }); i >= 0 {
			fork = min(fork, l.Ancestors[i].ForkOffset)
		}
	}
	if !l.contains(other.ID.UUID) {
		list = append(list, Ancestor{UUID: other.ID.UUID})
	}
	for i := range list {
		list[i].ForkOffset = fork
	}
	return list
}

// maxAncestors limits the ancestors of a lineage (I20). Each restore adds one.
const maxAncestors = 1024

// lineageFromProto reads a lineage with its ancestors.
func lineageFromProto(id *metadatav1.LineageID, ancestors []*metadatav1.LineageAncestor) (Lineage, error) {
	lid, err := LineageIDFromProto(id)
	if err != nil {
		return Lineage{}, err
	}
	if len(ancestors) > maxAncestors {
		return Lineage{}, fmt.Errorf("%d ancestors, the limit is %d", len(ancestors), maxAncestors)
	}
	list, err := AncestorsFromProto(ancestors)
	return Lineage{ID: lid, Ancestors: list}, err
}

// AncestorsFromProto converts and validates the protobuf form of ancestors.
func AncestorsFromProto(ancestors []*metadatav1.LineageAncestor) ([]Ancestor, error) {
	var list []Ancestor
	for _, a := range ancestors {
		u, err := requireUUID("ancestor uuid", a.GetUuid())
		if err != nil {
			return nil, err
		}
		if a.GetForkOffset() < 0 {
			return nil, fmt.Errorf("fork offset %d of ancestor %s is negative", a.GetForkOffset(), u)
		}
		list = append(list, Ancestor{UUID: u, ForkOffset: a.GetForkOffset()})
	}
	return list, nil
}

// AncestorsProto returns the protobuf form of ancestors.
func AncestorsProto(ancestors []Ancestor) []*metadatav1.LineageAncestor {
	var list []*metadatav1.LineageAncestor
	for _, a := range ancestors {
		list = append(list, &metadatav1.LineageAncestor{Uuid: a.UUID.Bytes(), ForkOffset: a.ForkOffset})
	}
	return list
}

// VoidEpoch is the broker epoch of a registration from before a restore. Such a broker is fenced, and requests with
// this epoch are rejected. The broker must register again, even if it has not restarted.
const VoidEpoch int64 = -1

// A restore advances all counters by these steps.
//
// The snapshot is older than the lost quorum by an unknown amount. For example, it has leader epoch 7 while clients
// have already seen epoch 12 and would ignore a leader with epoch 8. Each step is therefore larger than a lineage is
// expected to use.
//
// The steps are multiplied by the increase of the lineage number. If the same snapshot is restored twice, the second
// restore gets a higher number and so also skips the values of the first (docs/internals/design/recovery.md#lineages).
const (
	// lineageOffsets is the number of metadata offsets that belong to each lineage number.
	lineageOffsets = 1 << 44
	// lineageEpochs is the number of controller epochs that belong to each lineage number.
	lineageEpochs = 1 << 20
	// lineageProducerIDs is the number of producer ids that are skipped.
	lineageProducerIDs = 1 << 32
	// partitionEpochs is the number of leader epochs and partition epochs that are skipped.
	partitionEpochs = 1 << 16
	// maxLineageNumber keeps a lineage's offsets below 2^63.
	maxLineageNumber = math.MaxInt64/lineageOffsets - 1
)

// LineageParams describes the lineage that a restore starts. A witness is a surviving data directory that shows how far
// the lost quorum got.
type LineageParams struct {
	// ClusterID is the id of the restored cluster. It may differ from the image's.
	ClusterID string
	// UUID identifies the new lineage.
	UUID UUID
	// Number must be higher than the lineage number of every witness. 0 means the image's number plus one.
	Number uint64
	// KnownNextOffset is the greatest next metadata offset that a witness shows, 0 for none.
	KnownNextOffset int64
	// KnownEpoch is the greatest controller epoch that a witness shows, 0 for none.
	KnownEpoch int64
	// Replaced lists other lineages that the new one supersedes, such as an earlier restore of the same snapshot. They
	// become ancestors, so that their brokers follow without `skiff broker adopt`.
	Replaced []Ancestor
}

// StartLineage returns the first image of a restored cluster.
//
// It advances metadata offsets, producer ids and all epochs, so that no value of an earlier lineage is used again (I6,
// I9). It also clears every leader and ISR: a replica that was in sync at the time of the snapshot may be far behind
// now. The controller elects leaders from the brokers' inventories instead.
//
// The lineage is unconfirmed until a LineageConfirmed record is folded.
//
// A restore from lineage 1 to lineage 2, without witnesses, changes these values:
//
//	                       snapshot     restored
//	next metadata offset   any          2 * 2^44
//	epoch base             any          3 * 2^20
//	next producer id       5,000        5,000 + 2^32
//	leader epoch           7            7 + 2^16
//	leader, ISR            1, [1 2]     none, []
//	broker                 active       fenced, VoidEpoch
//
// Producer ids must jump because partition logs outlive the quorum. If a new producer got an id that a log remembers,
// its batches could be dropped as duplicates.
//
// Registrations of quorum nodes, QuorumVoter records and recovery elections are not copied.
func StartLineage(img *Image, b LineageParams) (*Image, error) {
	g, err := img.guard.nextLineage(b)
	if err != nil {
		return nil, fmt.Errorf("start lineage: %w", err)
	}
	a := newImageBuilder()
	for b := range img.Brokers() {
		a.brokers.Set(b.ID, b.voided())
	}
	for t := range img.Topics() {
		if err := a.addRestoredTopic(t, g.lineage.ID.Number-img.lineage.ID.Number); err != nil {
			return nil, fmt.Errorf("start lineage: %w", err)
		}
	}
	// Configs, quotas, features, security objects, marks, mirrors and stored responses are kept.
	next := *img
	next.guard = g
	built := a.image(g, sum{})
	next.brokers, next.recoveries = built.brokers, built.recoveries
	next.controllers, next.voters = built.controllers, built.voters
	next.topics, next.names, next.index = built.topics, built.names, built.index
	for m := range img.Mirrors() {
		m.Paused = true // the snapshot may be older than a promotion
		next.mirrors = next.mirrors.Set(m.Name, m)
	}
	next.objects = next.sumObjects()
	next.seal()
	return &next, nil
}

// nextLineage returns the guard state of the new lineage.
func (g *guard) nextLineage(b LineageParams) (guard, error) {
	number, err := g.nextLineageNumber(b)
	if err != nil {
		return guard{}, err
	}
	if _, err := ParseUUID(b.ClusterID); err != nil {
		return guard{}, fmt.Errorf("cluster id: %w", err)
	}
	if b.UUID.IsZero() || g.lineage.contains(b.UUID) {
		return guard{}, fmt.Errorf("lineage uuid %s is zero or was used before", b.UUID)
	}
	ancestors, err := g.nextAncestors(b)
	if err != nil {
		return guard{}, err
	}
	next := max(g.nextOffset, b.KnownNextOffset, int64(number)*lineageOffsets)
	epochBase := max(g.controllerEpoch, g.epochBase, b.KnownEpoch, int64(number)*lineageEpochs)
	producerIDs := int64(number-g.lineage.ID.Number) * lineageProducerIDs //nolint:gosec // maxLineageNumber bounds it
	if next > math.MaxInt64-lineageOffsets || epochBase > math.MaxInt64-2*lineageEpochs ||
		g.nextProducerID > math.MaxInt64-producerIDs {
		return guard{}, fmt.Errorf("next metadata offset %d, controller epoch %d or next producer id %d would overflow",
			next, epochBase, g.nextProducerID)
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
	}, nil
}

// nextAncestors returns the ancestors of the new lineage: the current ancestors, the current lineage and b.Replaced.
func (g *guard) nextAncestors(b LineageParams) ([]Ancestor, error) {
	if n := len(g.lineage.Ancestors) + 1 + len(b.Replaced); n > maxAncestors {
		return nil, fmt.Errorf("lineage %s has %d ancestors; the restore would make that %d, but the limit is %d",
			g.lineage.ID, len(g.lineage.Ancestors), n, maxAncestors)
	}
	ancestors := append(slices.Clone(g.lineage.Ancestors), Ancestor{UUID: g.lineage.ID.UUID, ForkOffset: g.nextOffset})
	for _, r := range b.Replaced {
		if r.UUID.IsZero() || r.UUID == b.UUID || r.ForkOffset < 0 ||
			slices.ContainsFunc(ancestors, func(a Ancestor) bool { return a.UUID == r.UUID }) {
			return nil, fmt.Errorf("replaced lineage %s (fork offset %d) is invalid or already an ancestor",
				r.UUID, r.ForkOffset)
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
		return 0, fmt.Errorf("lineage number %d must be greater than %d and at most %d",
			number, g.lineage.ID.Number, maxLineageNumber)
	}
	return number, nil
}

// contains reports whether u names the lineage or one of its ancestors.
func (l Lineage) contains(u UUID) bool {
	return l.ID.UUID == u || slices.ContainsFunc(l.Ancestors, func(a Ancestor) bool { return a.UUID == u })
}

// voided returns a fenced copy of the registration with VoidEpoch.
//
// The broker keeps its hold, so a restore does not end a drain or an operator's fencing.
func (b *Broker) voided() *Broker {
	c := *b
	c.Epoch = VoidEpoch
	c.Fenced = true
	c.InControlledShutdown = false
	return &c
}

// addRestoredTopic adds a copy of t without leaders and ISRs.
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

// resetForRestore clears leader, ISR and ELR, and advances the epochs by one step for each of the given lineages.
func (p *Partition) resetForRestore(lineages uint64) error {
	if lineages >= math.MaxInt32/partitionEpochs || uint64(max(p.LeaderEpoch, p.PartitionEpoch)) > math.MaxInt32-(lineages+1)*partitionEpochs { //nolint:gosec // epochs are not negative
		return fmt.Errorf("leader epoch %d or partition epoch %d would overflow in a new lineage",
			p.LeaderEpoch, p.PartitionEpoch)
	}
	step := int32(lineages) * partitionEpochs //nolint:gosec // bounded above
	p.LeaderEpoch += step
	p.PartitionEpoch += step
	p.Leader, p.ISR, p.ELR, p.LastKnownELR = NoLeader, nil, nil, nil
	p.Recovering, p.AwaitingInventory = false, true
	return nil
}

// NextEpoch returns a leader epoch that is higher than any partition, deleted ones included, has ever used (I9). An
// undeleted partition starts with it.
//
// Every new leader epoch needs a record. The number of records in all lineages, plus the steps of the restores, is
// therefore an upper bound. The count is capped at 2^29 records; beyond that, callers must rely on the epochs that
// brokers report from their logs.
func (img *Image) NextEpoch() int32 {
	records := img.nextOffset % lineageOffsets
	for _, a := range img.lineage.Ancestors {
		records += a.ForkOffset % lineageOffsets
	}
	return img.FirstEpoch() + int32(min(records, 1<<29)) //nolint:gosec // bounded
}

// FirstEpoch returns the initial leader epoch and partition epoch of a partition that is added to a topic. It is 0
// until the first restore. After that it is higher, because the lost quorum may have added the same partition after the
// snapshot was taken (I9).
func (img *Image) FirstEpoch() int32 {
	lineages := min(max(img.lineage.ID.Number, 1)-1, math.MaxInt32/partitionEpochs-1)
	return int32(lineages) * partitionEpochs //nolint:gosec // bounded above
}
