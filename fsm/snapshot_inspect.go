package fsm

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// SnapshotInfo holds a snapshot's header and size statistics.
type SnapshotInfo struct {
	// Format and FeatureLevel are the versions that a reader must support.
	Format       uint32
	FeatureLevel int32
	ClusterID    string
	Lineage      Lineage
	Confirmed    bool
	// These fields match the Image methods of the same names.
	NextOffset, EpochBase, ControllerEpoch, ClaimOffset int64
	// Claim is valid only if ClaimOffset is not negative.
	Claim Claim
	// LastBatchTimeMs is the time of the last batch, in Unix milliseconds.
	LastBatchTimeMs int64
	// NextProducerID is the first producer id that has not been allocated.
	NextProducerID int64
	// Digest is zero if the snapshot could not be read to its end.
	Digest Digest
	// Bytes is the number of bytes read.
	Bytes int64
	// Kinds has an entry for each record kind in the snapshot, sorted by number.
	Kinds []KindUsage
	// Top lists the largest objects, largest first.
	Top []ObjectUsage
}

// KindUsage is the space used by the records of one kind.
type KindUsage struct {
	// Number is the kind's field number in Record.
	Number  uint32
	Name    string
	Records uint64
	// Bytes is the encoded size of the records.
	Bytes uint64
}

// ObjectUsage is the space used by one object, such as a topic with its partitions.
type ObjectUsage struct {
	// Object is the object's name, for example "topic foo" or "config of broker 1".
	Object string
	// Partitions is 0 unless the object is a topic.
	Partitions uint64
	Records    uint64
	Bytes      uint64
}

// InspectSnapshot verifies a snapshot like a SnapshotVerifier and returns its statistics, including the top largest
// objects. It does not build an image, so it needs little memory. On an error it also returns what it has read so far,
// or nil if the header is unreadable.
func InspectSnapshot(r io.Reader, top int) (*SnapshotInfo, error) {
	counted := &countingReader{from: r}
	usage := newUsage(top)
	s := newSnapshotStream(nil)
	s.measure = usage.record
	err := readFrames(counted, s)
	usage.end()
	if err != nil {
		err = fmt.Errorf("inspect snapshot: %w", err)
	}
	if !s.begun {
		return nil, err
	}
	return &SnapshotInfo{
		Format: s.format, FeatureLevel: s.featureLevel,
		ClusterID: s.guard.clusterID, Lineage: s.guard.lineage, Confirmed: !s.guard.unconfirmed,
		NextOffset: s.guard.nextOffset, EpochBase: s.guard.epochBase, ControllerEpoch: s.guard.controllerEpoch,
		ClaimOffset: s.guard.claimOffset, Claim: s.guard.claim,
		LastBatchTimeMs: s.guard.lastBatchTimeMs, NextProducerID: s.guard.nextProducerID,
		Digest: s.digest, Bytes: counted.n, Kinds: usage.list(), Top: usage.top,
	}, err
}

type countingReader struct {
	from io.Reader
	n    int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.n += int64(n)
	return n, err
}

// usage adds up record sizes. The records of an object are adjacent in a snapshot, so it tracks one object at a time.
type usage struct {
	kinds map[uint32]*KindUsage
	// top is sorted and has at most max objects.
	top []ObjectUsage
	max int
	// open is the current object.
	open ObjectUsage
}

func newUsage(top int) *usage { return &usage{kinds: make(map[uint32]*KindUsage), max: max(top, 0)} }

func (u *usage) record(r *metadatav1.Record, o *snapshotObject) {
	bytes, kind := uint64(proto.Size(r)), recordKind(r) //nolint:gosec // a size is not negative
	k := u.kinds[kind]
	if k == nil {
		k = &KindUsage{Number: kind, Name: kindName(kind)}
		u.kinds[kind] = k
	}
	k.Records++
	k.Bytes += bytes
	if o.partition == nil {
		if name := o.name(k.Name); name != u.open.Object {
			u.end()
			u.open.Object = name
		}
	} else {
		u.open.Partitions++
	}
	u.open.Records++
	u.open.Bytes += bytes
}

// end closes the open object and keeps it if it is one of the largest.
func (u *usage) end() {
	o := u.open
	u.open = ObjectUsage{}
	if o.Records == 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(u.top, o, func(a, b ObjectUsage) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Object, b.Object))
	})
	if at == u.max {
		return
	}
	u.top = slices.Insert(u.top, at, o)
	if len(u.top) > u.max {
		u.top = u.top[:u.max]
	}
}

func (u *usage) list() []KindUsage {
	list := make([]KindUsage, 0, len(u.kinds))
	for _, k := range u.kinds {
		list = append(list, *k)
	}
	slices.SortFunc(list, func(a, b KindUsage) int { return cmp.Compare(a.Number, b.Number) })
	return list
}

// kindName returns the protobuf message name of a record kind.
func kindName(number uint32) string {
	for i := range recordKinds.Fields().Len() {
		if f := recordKinds.Fields().Get(i); uint32(f.Number()) == number { //nolint:gosec // a field number is not negative
			return string(f.Message().Name())
		}
	}
	return strconv.FormatUint(uint64(number), 10)
}

// name returns the object's name for ObjectUsage, or kind if objects of this kind are counted together.
func (o *snapshotObject) name(kind string) string {
	switch {
	case o.controller != nil:
		return controllerName(o.controller.ID)
	case o.broker != nil:
		return brokerName(o.broker.ID)
	case o.topic != "":
		return "topic " + o.topic
	case o.entry != nil:
		return "config of " + o.resource.String()
	}
	return kind
}
