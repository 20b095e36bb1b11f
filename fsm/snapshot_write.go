package fsm

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// snapshotFormat is the format in a snapshot's header.
	snapshotFormat = 1
	// recordOverhead is the maximum size of a record's tag and length in a chunk.
	recordOverhead = 6
)

// WriteSnapshot writes the image in the format of docs/internals/formats/snapshot.md. The same build always writes the
// same bytes for the same image. Different builds may not, so compare digests and not bytes.
//
// It needs no lock, and later entries can be folded while it runs. The order of the sections must match recordOrder.
//
// The trailer has the digest that the folds maintained, and the reader computes its own from the records. So reading a
// snapshot also checks every incremental update that led to it.
func WriteSnapshot(img *Image, w io.Writer) error {
	s := &snapshotWriter{w: w, counts: make(map[uint32]uint64)}
	if _, err := w.Write(preamble()); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	s.frame(headerFrame, img.header())
	s.registrations(img)
	s.topics(img)
	s.settings(img)
	for _, t := range tables {
		t.write(s, img)
	}
	s.flush()
	s.frame(trailerFrame, s.trailer(img))
	if s.err != nil {
		return fmt.Errorf("write snapshot: %w", s.err)
	}
	return nil
}

// snapshotWriter collects encoded records into chunks. After an error, its methods do nothing.
type snapshotWriter struct {
	w io.Writer
	// chunk is the payload of the current frame. scratch holds the record that is being encoded.
	chunk, scratch []byte
	counts         map[uint32]uint64
	buf            []byte
	err            error
}

func (s *snapshotWriter) frame(kind frameKind, m proto.Message) {
	if s.err != nil {
		return
	}
	payload, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		s.err = err
		return
	}
	s.payload(kind, payload)
}

func (s *snapshotWriter) payload(kind frameKind, payload []byte) {
	if s.err != nil {
		return
	}
	if len(payload) > maxFrameBytes {
		s.err = fmt.Errorf("frame has %d bytes, the limit is %d", len(payload), maxFrameBytes)
		return
	}
	s.buf = appendFrame(s.buf[:0], kind, payload)
	_, s.err = s.w.Write(s.buf)
}

func (s *snapshotWriter) record(r *metadatav1.Record) {
	if s.err != nil {
		return
	}
	if s.scratch, s.err = (proto.MarshalOptions{Deterministic: true}).MarshalAppend(s.scratch[:0], r); s.err == nil {
		s.encoded(recordKind(r), s.scratch)
	}
}

// partition is the fast path of record for a partition.
//
// Protobuf puts a message's length before its fields. So it encodes the fields first, and then builds the record behind
// them in the same buffer:
//
//	scratch:   fields | tag, length, fields
//
// Only the second part is written.
func (s *snapshotWriter) partition(id PartitionID, p *Partition) {
	if s.err != nil {
		return
	}
	s.scratch = appendPartition(s.scratch[:0], id, p)
	size := len(s.scratch)
	s.scratch = protowire.AppendTag(s.scratch, partitionKind, protowire.BytesType)
	s.scratch = protowire.AppendBytes(s.scratch, s.scratch[:size])
	s.encoded(partitionKind, s.scratch[size:])
}

// encoded appends an encoded record. It flushes the chunk first if the record does not fit.
func (s *snapshotWriter) encoded(kind uint32, record []byte) {
	if len(s.chunk) > 0 && len(s.chunk)+len(record)+recordOverhead > chunkBytes {
		s.flush()
	}
	s.chunk = protowire.AppendTag(s.chunk, fieldRecords, protowire.BytesType)
	s.chunk = protowire.AppendBytes(s.chunk, record)
	s.counts[kind]++
}

func (s *snapshotWriter) flush() {
	if len(s.chunk) == 0 {
		return
	}
	s.payload(chunkFrame, s.chunk)
	s.chunk = s.chunk[:0]
}

func (s *snapshotWriter) registrations(img *Image) {
	for n := range img.Controllers() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_ControllerRegistered{ControllerRegistered: n.Record()}})
	}
	for b := range img.Brokers() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: b.Record()}})
	}
}

func (s *snapshotWriter) topics(img *Image) {
	var buf partitionBuf
	for t := range img.Topics() {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_Topic{Topic: &metadatav1.Topic{Name: t.name, TopicId: t.id.Bytes()}}})
		for i := range t.count {
			c, at := t.at(i)
			p := c.view(at, &buf)
			s.partition(PartitionID{Topic: t.id, Partition: i}, &p)
		}
	}
}

func (s *snapshotWriter) settings(img *Image) {
	for it := img.configs.Iterator(); !it.Done(); {
		r, entries, _ := it.Next()
		for _, e := range entries {
			s.record(&metadatav1.Record{Kind: &metadatav1.Record_Config{Config: &metadatav1.Config{
				ResourceType: r.Type, ResourceName: r.Name, Key: e.Key, Value: proto.String(e.Value),
			}}})
		}
	}
	if img.nextProducerID > 0 {
		s.record(&metadatav1.Record{Kind: &metadatav1.Record_ProducerIds{ProducerIds: &metadatav1.ProducerIDs{
			BrokerId: -1, BrokerEpoch: -1, NextProducerId: img.nextProducerID,
		}}})
	}
}

func (s *snapshotWriter) trailer(img *Image) *metadatav1.SnapshotTrailer {
	t := &metadatav1.SnapshotTrailer{Digest: img.digest[:]}
	for _, kind := range slices.Sorted(maps.Keys(s.counts)) {
		t.Counts = append(t.Counts, &metadatav1.SnapshotCount{Kind: kind, Count: s.counts[kind]})
	}
	return t
}

// header returns the snapshot header. It names the level of the image, and not the level of
// this build. An upgrade alone therefore does not make snapshots unreadable for the previous build.
func (img *Image) header() *metadatav1.SnapshotHeader {
	h := &metadatav1.SnapshotHeader{
		Format:             snapshotFormat,
		ClusterId:          img.clusterID,
		Lineage:            img.lineage.ID.Proto(),
		Ancestors:          AncestorsProto(img.lineage.Ancestors),
		NextMetadataOffset: img.nextOffset,
		EpochBase:          img.epochBase,
		ControllerEpoch:    img.controllerEpoch,
		ClaimOffset:        img.claimOffset,
		LastBatchTimeMs:    img.lastBatchTimeMs,
		FeatureLevel:       img.Level(),
		Unconfirmed:        img.unconfirmed,
	}
	if claim, ok := img.Claim(); ok {
		h.Claim = claim.record()
	}
	return h
}
