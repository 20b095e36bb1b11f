package fsm

import (
	"errors"
	"fmt"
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
