package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// The snapshot stream (docs/internals/formats/snapshot.md):
//
//	magic 8 bytes | version uint32
//	frame: kind uint8 | length uint32 | crc32c uint32 over kind, length and payload | payload
//	header frame, chunk frames, trailer frame, end of stream
const (
	snapshotMagic   = "SKIFFSNP"
	snapshotVersion = 2
	preambleBytes   = len(snapshotMagic) + 4
	frameHeadBytes  = 1 + 4 + 4

	// chunkBytes is the target size of a chunk frame.
	chunkBytes = 1 << 20
	// maxFrameBytes bounds what a reader allocates for one frame (I20). One record can be a little larger than an
	// entry, since a registration may have grown by later changes.
	maxFrameBytes = 2 << 20
)

type frameKind uint8

const (
	headerFrame frameKind = iota + 1
	chunkFrame
	trailerFrame
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrSnapshotTruncated is returned when a snapshot stream ends before its trailer.
var ErrSnapshotTruncated = errors.New("snapshot ends before its trailer")

func preamble() []byte {
	return binary.BigEndian.AppendUint32([]byte(snapshotMagic), snapshotVersion)
}

func checkPreamble(b []byte) error {
	if string(b[:len(snapshotMagic)]) != snapshotMagic {
		return fmt.Errorf("not a snapshot: it begins with %q, not with %q", b[:len(snapshotMagic)], snapshotMagic)
	}
	v := binary.BigEndian.Uint32(b[len(snapshotMagic):])
	if v > snapshotVersion {
		return &NewerSnapshotError{What: "snapshot version", Needs: int64(v), Knows: snapshotVersion}
	}
	if v == 1 {
		return fmt.Errorf("the snapshot %w", ErrDevelopmentBuild)
	}
	if v != snapshotVersion {
		return fmt.Errorf("snapshot version %d is not supported; this build supports %d", v, snapshotVersion)
	}
	return nil
}

// frameHead is the header of a frame.
type frameHead struct {
	kind   frameKind
	length uint32
	crc    uint32
}

// parseFrameHead decodes a frame header. The checksum can be verified only after the payload is
// read, so the length is not trusted yet and must be limited here.
func parseFrameHead(b []byte) (frameHead, error) {
	h := frameHead{kind: frameKind(b[0]), length: binary.BigEndian.Uint32(b[1:5]), crc: binary.BigEndian.Uint32(b[5:9])}
	if h.kind < headerFrame || h.kind > trailerFrame {
		return h, fmt.Errorf("frame kind %d is not known", h.kind)
	}
	if h.length > maxFrameBytes {
		return h, fmt.Errorf("frame has %d bytes, the limit is %d", h.length, maxFrameBytes)
	}
	return h, nil
}

// checksum returns the CRC of kind, length and payload, so it detects damage anywhere in the frame.
func (h frameHead) checksum(payload []byte) uint32 {
	var head [5]byte
	head[0] = byte(h.kind)
	binary.BigEndian.PutUint32(head[1:], h.length)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, payload)
}

func (h frameHead) verify(payload []byte) error {
	if got := h.checksum(payload); got != h.crc {
		return fmt.Errorf("checksum of a frame is %08x, but the header says %08x", got, h.crc)
	}
	return nil
}

// appendFrame appends a frame with this payload.
func appendFrame(to []byte, kind frameKind, payload []byte) []byte {
	h := frameHead{kind: kind, length: uint32(len(payload))}
	to = append(to, byte(kind))
	to = binary.BigEndian.AppendUint32(to, h.length)
	to = binary.BigEndian.AppendUint32(to, h.checksum(payload))
	return append(to, payload...)
}

// snapshotStream decodes and validates the frames of a snapshot. ReadSnapshot, InspectSnapshot and SnapshotVerifier
// share it, so they agree on the format. It keeps no reference to a frame's bytes.
//
// Each check finds something that the ones before it cannot:
//
//	frame checksum    damaged bytes
//	record order      a repeated or misplaced frame
//	trailer present   a file that ends exactly between two frames
//	record counts     a missing frame
//	digest            an object or field that was written or decoded incorrectly
//
// load receives objects before the trailer has been checked. The caller must discard them all after an error.
type snapshotStream struct {
	// load, if not nil, is called for every object in order.
	load func(*snapshotObject) error
	// measure, if not nil, is called for every valid record.
	measure func(*metadatav1.Record, *snapshotObject)
	// format and featureLevel come from the header.
	format       uint32
	featureLevel int32

	guard   guard
	objects sum
	counts  map[uint32]uint64
	// tables has a reader for each table, and tableKinds the kind of its records. They keep the objects if load is set.
	tables     []tableReader
	tableKinds []uint32
	// partitions and object are reused for every partition record.
	partitions partitionReader
	object     snapshotObject
	order      recordOrder
	begun      bool
	done       bool
	digest     Digest
}

func newSnapshotStream(load func(*snapshotObject) error) *snapshotStream {
	s := &snapshotStream{load: load, counts: make(map[uint32]uint64)}
	for _, t := range tables {
		kind, reader := t.newReader(load != nil)
		s.tableKinds, s.tables = append(s.tableKinds, kind), append(s.tables, reader)
	}
	return s
}

// frame processes the next frame. The caller has verified its checksum.
func (s *snapshotStream) frame(kind frameKind, payload []byte) error {
	switch {
	case s.done:
		return errors.New("unexpected frame after the trailer")
	case (kind == headerFrame) == s.begun:
		return fmt.Errorf("unexpected frame of kind %d: a snapshot must start with exactly one header", kind)
	case kind == headerFrame:
		return s.header(payload)
	case kind == chunkFrame:
		return s.chunk(payload)
	default:
		return s.trailer(payload)
	}
}

func unmarshalKnown(payload []byte, m proto.Message) error {
	if err := proto.Unmarshal(payload, m); err != nil {
		return err
	}
	return refuseUnknown(m.ProtoReflect())
}

// header decodes the header frame. It checks the versions before it rejects unknown fields. A snapshot of a newer build
// is therefore reported as too new and not as damaged.
func (s *snapshotStream) header(payload []byte) error {
	h := &metadatav1.SnapshotHeader{}
	if err := proto.Unmarshal(payload, h); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	if h.GetFormat() > snapshotFormat {
		return fmt.Errorf("header: %w",
			&NewerSnapshotError{What: "snapshot format", Needs: int64(h.GetFormat()), Knows: snapshotFormat})
	}
	if h.GetFormat() != snapshotFormat {
		return fmt.Errorf("header: format %d is not supported; this build supports %d", h.GetFormat(), snapshotFormat)
	}
	if h.GetFeatureLevel() > NewestLevel {
		return fmt.Errorf("header: %w",
			&NewerSnapshotError{What: FeatureVersion, Needs: int64(h.GetFeatureLevel()), Knows: int64(NewestLevel)})
	}
	s.format, s.featureLevel = h.GetFormat(), h.GetFeatureLevel()
	if err := refuseUnknown(h.ProtoReflect()); err != nil {
		return fmt.Errorf("header: %w", err)
	}
	lineage, err := lineageFromProto(h.GetLineage(), h.GetAncestors())
	if err != nil {
		return fmt.Errorf("header: %w", err)
	}
	s.guard = guard{
		clusterID:       h.GetClusterId(),
		lineage:         lineage,
		nextOffset:      h.GetNextMetadataOffset(),
		epochBase:       h.GetEpochBase(),
		controllerEpoch: h.GetControllerEpoch(),
		claimOffset:     h.GetClaimOffset(),
		lastBatchTimeMs: h.GetLastBatchTimeMs(),
		unconfirmed:     h.GetUnconfirmed(),
	}
	if (h.Claim != nil) != (h.GetClaimOffset() >= 0) {
		return fmt.Errorf("header: the claim and its offset must be set together, got offset %d and claim present=%t",
			h.GetClaimOffset(), h.Claim != nil)
	}
	if h.Claim != nil {
		if s.guard.claim, err = claimFromRecord(h.GetClaim()); err != nil {
			return fmt.Errorf("header: claim: %w", err)
		}
	}
	if v := s.guard.check(); v != nil {
		return fmt.Errorf("header: %w", v)
	}
	s.begun = true
	return nil
}

// chunk splits a SnapshotChunk into its records.
func (s *snapshotStream) chunk(payload []byte) error {
	if len(payload) == 0 {
		return errors.New("chunk: no record")
	}
	for i := 0; len(payload) > 0; i++ {
		field, kind, n := protowire.ConsumeTag(payload)
		if n < 0 || field != fieldRecords || kind != protowire.BytesType {
			return fmt.Errorf("chunk: after record %d: field %d of type %d is not known", i, field, kind)
		}
		record, m := protowire.ConsumeBytes(payload[n:])
		if m < 0 {
			return fmt.Errorf("chunk: record %d: %w", i, protowire.ParseError(m))
		}
		payload = payload[n+m:]
		if err := s.encodedRecord(record); err != nil {
			return fmt.Errorf("chunk: record %d: %w", i, err)
		}
	}
	return nil
}

func (s *snapshotStream) encodedRecord(b []byte) error {
	if s.partitions.read(b) {
		return s.partitionRecord(&s.partitions)
	}
	r := &metadatav1.Record{}
	if err := unmarshalKnown(b, r); err != nil {
		return err
	}
	return s.record(r)
}

// decode checks the order of a record and converts it.
func (s *snapshotStream) decode(r *metadatav1.Record, kind uint32) (o snapshotObject, err error) {
	if i := slices.Index(s.tableKinds, kind); i >= 0 {
		if err = s.order.nextOfTable(i, kind); err == nil {
			o.sum, err = s.tables[i].read(r)
		}
		return o, err
	}
	if err := s.order.next(r); err != nil {
		return o, err
	}
	return objectFromRecord(r)
}

func (s *snapshotStream) record(r *metadatav1.Record) error {
	kind := recordKind(r)
	o, err := s.decode(r, kind)
	if err != nil {
		return err
	}
	if o.partition != nil {
		o.sum = o.partition.sum(o.id)
	}
	s.objects = s.objects.add(o.sum)
	s.counts[kind]++
	s.guard.nextProducerID = max(s.guard.nextProducerID, o.nextProducerID)
	if s.measure != nil {
		s.measure(r, &o)
	}
	if s.load == nil {
		return nil
	}
	return s.load(&o)
}

// trailer compares the counts and the digest with the records that were read. Frame checksums alone would not detect a
// missing frame, or a writer that forgot a kind of object.
func (s *snapshotStream) trailer(payload []byte) error {
	t := &metadatav1.SnapshotTrailer{}
	if err := unmarshalKnown(payload, t); err != nil {
		return fmt.Errorf("trailer: %w", err)
	}
	if err := s.checkCounts(t.GetCounts()); err != nil {
		return fmt.Errorf("trailer: %w", err)
	}
	s.digest = s.objects.add(s.guard.sum()).digest()
	if string(t.GetDigest()) != string(s.digest[:]) {
		return fmt.Errorf("trailer: digest is %x, but the records hash to %s", t.GetDigest(), s.digest)
	}
	s.done = true
	return nil
}

func (s *snapshotStream) checkCounts(counts []*metadatav1.SnapshotCount) error {
	kinds := slices.Sorted(maps.Keys(s.counts))
	if len(counts) != len(kinds) {
		return fmt.Errorf("expected %d record kinds, read %d", len(counts), len(kinds))
	}
	for i, c := range counts {
		if c.GetKind() != kinds[i] || c.GetCount() != s.counts[kinds[i]] {
			return fmt.Errorf("expected %d records of kind %d, read %d of kind %d",
				c.GetCount(), c.GetKind(), s.counts[kinds[i]], kinds[i])
		}
	}
	return nil
}
