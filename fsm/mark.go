package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxMarks bounds the marks of a cluster (I20).
const MaxMarks = 200_000

// The kinds of mark. record.proto describes them.
const (
	MarkRemoving = metadatav1.MarkKind_MARK_KIND_REMOVING
	MarkRemoved  = metadatav1.MarkKind_MARK_KIND_REMOVED
	MarkDead     = metadatav1.MarkKind_MARK_KIND_DEAD
	MarkMoved    = metadatav1.MarkKind_MARK_KIND_MOVED
	MarkVacated  = metadatav1.MarkKind_MARK_KIND_VACATED
)

// MarkKey says what a mark is about. The broker or the partition need not exist: a mark can outlive both.
type MarkKey struct {
	Kind metadatav1.MarkKind
	// Broker is 0 for MarkMoved.
	Broker int32
	// ID is the directory for MarkRemoved and the topic for a mark of a partition. Otherwise it is zero.
	ID UUID
	// Partition is set only for a mark of a partition.
	Partition int32
}

// OfPartition reports whether the mark is about a partition.
func (k MarkKey) OfPartition() bool { return k.Kind == MarkMoved || k.Kind == MarkVacated }

// Mark is a fact that the balancer needs after a failover. Marks can be compared with ==.
type Mark struct {
	MarkKey
	// TimeMs is when the mark was set. The record of a mark with time 0 deletes it.
	TimeMs int64
	// KeepCertificate leaves the certificate of a removed broker valid. It is set only for MarkRemoving.
	KeepCertificate bool
	// ByOperator means that an operator, and not the balancer, chose the replicas. It is set only for MarkMoved.
	ByOperator bool
}

// String describes the mark, for example "broker 4 is being removed".
func (k MarkKey) String() string {
	switch k.Kind {
	case MarkRemoving:
		return fmt.Sprintf("broker %d is being removed", k.Broker)
	case MarkRemoved:
		return fmt.Sprintf("directory %s of broker %d cannot register again", k.ID, k.Broker)
	case MarkDead:
		return fmt.Sprintf("broker %d counts as dead", k.Broker)
	case MarkMoved:
		return fmt.Sprintf("partition %d of topic %s was moved", k.Partition, k.ID)
	case MarkVacated:
		return fmt.Sprintf("partition %d of topic %s was moved off broker %d", k.Partition, k.ID, k.Broker)
	case metadatav1.MarkKind_MARK_KIND_UNSPECIFIED:
	}
	return fmt.Sprintf("mark of the unknown kind %d", k.Kind)
}

// Record converts the mark to a metadata record.
func (m Mark) Record() *metadatav1.Record {
	r := &metadatav1.BalanceMark{
		Kind: m.Kind, BrokerId: m.Broker, PartitionId: m.Partition, TimeMs: m.TimeMs,
		KeepCertificate: m.KeepCertificate, ByOperator: m.ByOperator,
	}
	if !m.ID.IsZero() {
		r.Id = m.ID.Bytes()
	}
	return &metadatav1.Record{Kind: &metadatav1.Record_BalanceMark{BalanceMark: r}}
}

// Mark returns the mark with this key.
func (img *Image) Mark(key MarkKey) (Mark, bool) { return img.marks.Get(key) }

// NumMarks returns the number of marks of all kinds.
func (img *Image) NumMarks() int { return img.marks.Len() }

// Marks yields the marks of one kind, in the order of their keys.
func (img *Image) Marks(kind metadatav1.MarkKind) iter.Seq[Mark] {
	return func(yield func(Mark) bool) {
		it := img.marks.Iterator()
		for it.Seek(MarkKey{Kind: kind}); !it.Done(); {
			if _, m, _ := it.Next(); m.Kind != kind || !yield(m) {
				return
			}
		}
	}
}

// Removing reports whether `skiff broker remove` has begun for a broker and not ended.
func (img *Image) Removing(broker int32) bool {
	_, ok := img.marks.Get(MarkKey{Kind: MarkRemoving, Broker: broker})
	return ok
}

func markFromRecord(r *metadatav1.BalanceMark) (m Mark, err error) {
	m = Mark{MarkKey{Kind: r.GetKind(), Broker: r.GetBrokerId(), Partition: r.GetPartitionId()}, r.GetTimeMs(), r.GetKeepCertificate(), r.GetByOperator()}
	switch {
	case m.Kind < MarkRemoving || m.Kind > MarkVacated:
		return m, fmt.Errorf("kind %d is unknown", m.Kind)
	case m.Broker < 0 || m.Partition < 0 || m.TimeMs < 0:
		return m, fmt.Errorf("broker %d, partition %d or time %d is negative", m.Broker, m.Partition, m.TimeMs)
	case m.Kind == MarkRemoved || m.OfPartition():
		m.ID, err = requireUUID("id", r.GetId())
	case len(r.GetId()) > 0:
		err = fmt.Errorf("a mark of kind %d has no id", m.Kind)
	}
	return m, err
}

var markTable = &table[MarkKey, Mark]{
	name: "marks", limit: MaxMarks, public: true, compare: compareMarks, field: "balance_mark",
	in:      func(img *Image) **immutable.SortedMap[MarkKey, Mark] { return &img.marks },
	changed: func(d *Delta) *[]MarkKey { return &d.Marks },
	sum:     func(_ MarkKey, m Mark) sum { return m.sum() },
	record:  func(_ MarkKey, m Mark) *metadatav1.Record { return m.Record() },
	parse: func(r *metadatav1.Record) (MarkKey, Mark, error) {
		m, err := markFromRecord(r.GetBalanceMark())
		if err == nil && m.TimeMs == 0 {
			err = errors.New("the mark has no time")
		}
		return m.MarkKey, m, err
	},
}

func compareMarks(a, b MarkKey) int {
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Broker, b.Broker),
		bytes.Compare(a.ID[:], b.ID[:]), cmp.Compare(a.Partition, b.Partition))
}

func (m Mark) sum() sum {
	var buf canonicalBuf
	key := newCanonical(buf[:], markObject).int32(int32(m.Kind)).int32(m.Broker).uuid(m.ID).int32(m.Partition)
	return key.int64(m.TimeMs).bool(m.KeepCertificate).bool(m.ByOperator).sum()
}

// word returns the value of a mark as text, or "" for the zero mark.
func (m Mark) word() string {
	if m.TimeMs == 0 {
		return ""
	}
	at := time.UnixMilli(m.TimeMs).UTC().Format(time.RFC3339Nano)
	if m.KeepCertificate {
		at += ", keeps its certificate"
	}
	if m.ByOperator {
		at += ", by an operator"
	}
	return at
}

// balanceMark sets or deletes a mark.
func (f *fold) balanceMark(r *metadatav1.BalanceMark) error {
	m, err := markFromRecord(r)
	if err != nil {
		return violation(0, "mark", "%v", err)
	}
	if m.TimeMs != 0 {
		return markTable.set(f, m.MarkKey, m)
	}
	if !markTable.delete(f, m.MarkKey) {
		return violation(0, "mark", "there is no mark that %s", m.MarkKey)
	}
	return nil
}
