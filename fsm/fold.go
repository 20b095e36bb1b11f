package fsm

import (
	"fmt"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// fold is the working state while one entry is applied. It modifies a private copy of the image. If a record fails, the
// copy is discarded, so an entry is atomic without any undo code (I2).
//
// Each record updates the digest immediately. Topic changes are collected in edits and written back by finish, so an
// entry copies each chunk of partitions at most once.
//
// Until finish, the parts of f.img are not equally current:
//
//	brokers, names, configs and the other maps   include the records so far
//	topics                                       as before the entry; use edit or currentTopic
//	index                                        partly updated; do not query it
//	digest                                       as before the entry
//
// So a record handler must not call f.img.TopicByName. It would miss a topic that the same entry created.
type fold struct {
	base *Image
	// img is the image under construction. Its topics are brought up to date by finish.
	img             *Image
	controllerEpoch int64
	claimAllowed    bool
	// public is set by FoldPublic, which skips the private records.
	public bool
	edits  map[UUID]*topicEdit
	// order lists the keys of edits. Map order would let nodes report different errors for the same entry.
	order []UUID
	// last caches the latest edit, because consecutive records usually concern the same topic.
	last *topicEdit
	// edition marks the topicMap nodes that this fold may modify in place. index updates img.index.
	edition *edition
	index   *indexEdit
	// fencing caches which brokers are unfenced. Every broker change resets it.
	fencing fencingCache
	// buf is scratch space for unpacking a partition.
	buf partitionBuf
	// The following fields collect the changes for the Delta. brokers holds the registrations from before the entry.
	// The maps are allocated lazily, because most entries change only one kind of object.
	brokers     map[int32]*Broker
	controllers map[int32]struct{}
	configs     map[ConfigResource]struct{}
	// delta receives the other changes directly.
	delta *Delta
	// touched lists what checkBatchEnd must check.
	touched batchTouched
}

// batchTouched lists objects that the current batch changed, in record order. The lists may have duplicates.
type batchTouched struct {
	topics []UUID
	// withFencedISR lists partitions that were written with a fenced broker in their ISR.
	withFencedISR []touchedPartition
	// fenced lists previously unfenced brokers that the batch fenced or removed.
	fenced []int32
}

type touchedPartition struct {
	edit      *topicEdit
	partition int32
}

// newFold starts a fold on a shallow copy of base. That is enough, because writing to a persistent map does not affect
// other copies of it.
func newFold(base *Image, controllerEpoch int64) *fold {
	img, e := *base, &edition{}
	return &fold{
		base: base, img: &img, controllerEpoch: controllerEpoch,
		edition: e, index: img.index.edit(e), delta: &Delta{},
	}
}

func (f *fold) batches(batches []*metadatav1.Batch) error {
	for i, b := range batches {
		if err := f.batch(b); err != nil {
			return fmt.Errorf("batch %d: %w", i, err)
		}
	}
	return nil
}

// batch folds the records of one batch. While a record is folded, f.img.nextOffset is that record's own metadata
// offset. Broker epochs and claim offsets are derived from it.
func (f *fold) batch(b *metadatav1.Batch) error {
	f.touched = batchTouched{}
	for i, r := range b.GetRecords() {
		if !f.public || blankRecord(r) == nil {
			if err := f.record(r); err != nil {
				return fmt.Errorf("record %d at metadata offset %d: %w", i, f.img.nextOffset, err)
			}
		}
		f.img.nextOffset++
	}
	f.img.lastBatchTimeMs = b.GetTimeMs()
	return f.checkBatchEnd()
}

// record folds one record. HACKING.md explains how to add a record kind.
func (f *fold) record(r *metadatav1.Record) error {
	switch k := r.GetKind().(type) {
	case *metadatav1.Record_PartitionChange:
		return f.partitionChange(k.PartitionChange)
	case *metadatav1.Record_Partition:
		return f.partition(k.Partition)
	case *metadatav1.Record_Topic:
		return f.topic(k.Topic)
	case *metadatav1.Record_RemoveTopic:
		return f.removeTopic(k.RemoveTopic)
	case *metadatav1.Record_RegisterBroker:
		return f.registerBroker(k.RegisterBroker)
	case *metadatav1.Record_UnregisterBroker:
		return f.unregisterBroker(k.UnregisterBroker)
	case *metadatav1.Record_BrokerRegistrationChange:
		return f.brokerRegistrationChange(k.BrokerRegistrationChange)
	case *metadatav1.Record_Config:
		return f.config(k.Config)
	case *metadatav1.Record_ProducerIds:
		return f.producerIds(k.ProducerIds)
	case *metadatav1.Record_ControllerClaimed:
		return f.controllerClaimed(k.ControllerClaimed)
	case *metadatav1.Record_ControllerRegistered:
		return f.controllerRegistered(k.ControllerRegistered)
	case *metadatav1.Record_ClearElr:
		return f.clearELR(k.ClearElr)
	case *metadatav1.Record_LineageConfirmed:
		return f.lineageConfirmed()
	case *metadatav1.Record_LineageStarted: // only init and restore start a lineage, before its log exists
		return violation(0, "lineage", "LineageStarted is not allowed in an entry")
	default:
		return f.tableRecord(r)
	}
}

// finish writes the edited topics back and returns the new image. The Delta is nil unless withDelta is true.
//
// It cannot fail, because every check has already run. A topic that the entry both created and removed appears in
// neither the image nor the Delta.
func (f *fold) finish(withDelta bool) (*Image, *Delta) {
	d := f.delta
	for _, id := range f.order {
		e := f.edits[id]
		if e.before == nil && e.after == nil {
			continue
		}
		if f.write(id, e); withDelta {
			d.Topics = append(d.Topics, e.delta(id))
		}
	}
	f.index.finish()
	f.img.seal()
	if !withDelta {
		return f.img, nil
	}
	f.fillDelta(d)
	return f.img, d
}

// fillDelta adds all changes except those of topics to d.
func (f *fold) fillDelta(d *Delta) {
	d.From, d.To = f.base.nextOffset, f.img.nextOffset
	for id, old := range f.brokers {
		now, _ := f.img.brokers.Get(id)
		if old != nil || now != nil {
			d.Brokers = append(d.Brokers, BrokerDelta{ID: id, Old: old, New: now})
		}
	}
	for id := range f.controllers {
		d.Controllers = append(d.Controllers, id)
	}
	for r := range f.configs {
		d.Configs = append(d.Configs, r)
	}
	d.sort()
}

// add and remove update the digest. Every change to an object must remove its old hash and add its new one. A missed
// call is not visible between nodes, which all make the same mistake, but the next snapshot would fail verification.
// assertSampled catches this in tests.
func (f *fold) add(s sum) { f.img.objects = f.img.objects.add(s) }

func (f *fold) remove(s sum) { f.img.objects = f.img.objects.sub(s) }

// put sets m[k] = v and allocates the map if it is nil.
func put[K comparable, V any](m *map[K]V, k K, v V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	(*m)[k] = v
}
