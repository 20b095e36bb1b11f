package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

const (
	// EnvelopeFormat is the format of Envelope that this build reads and writes.
	EnvelopeFormat = 1
	// MaxEntryBytes limits an encoded envelope (I20), so that a single entry cannot stall Raft replication.
	MaxEntryBytes = 1 << 20
	// MaxBatchRecords bounds the records of one batch (I20), as Kafka does.
	MaxBatchRecords = 10_000
)

// DecodeEnvelope decodes the data of a Raft entry. It rejects an unknown format, record kind or field. Protobuf
// normally ignores unknown fields, but then an older node would apply only a part of the entry and silently diverge.
//
//	Envelope     cluster, lineage, controller epoch, claim offset, first metadata offset, digest
//	  Batch      time, request id
//	    Record   one change, one metadata offset
//	    Record
//	  Batch      possibly of another request, which shares the Raft commit
//	    Record
//
// Because decoding is strict, a new field or enum value is not a compatible change. It may be written only when every
// quorum node and broker can read it. See CheckLevel.
func DecodeEnvelope(entry []byte) (*metadatav1.Envelope, error) {
	if len(entry) > MaxEntryBytes {
		return nil, fmt.Errorf("decode envelope: %d bytes, the limit is %d", len(entry), MaxEntryBytes)
	}
	env := &metadatav1.Envelope{}
	if err := proto.Unmarshal(entry, env); err != nil {
		return nil, fmt.Errorf("decode envelope: %w", err)
	}
	if err := errors.Join(checkEnvelope(env), refuseUnknown(env.ProtoReflect())); err != nil {
		return nil, fmt.Errorf("decode envelope: %w", err)
	}
	return env, nil
}

// EncodeEnvelope encodes an envelope. It runs the same checks as DecodeEnvelope.
func EncodeEnvelope(env *metadatav1.Envelope) ([]byte, error) {
	if err := errors.Join(checkEnvelope(env), refuseUnknown(env.ProtoReflect())); err != nil {
		return nil, fmt.Errorf("encode envelope: %w", err)
	}
	entry, err := proto.MarshalOptions{Deterministic: true}.Marshal(env)
	if err != nil {
		return nil, fmt.Errorf("encode envelope: %w", err)
	}
	if len(entry) > MaxEntryBytes {
		return nil, fmt.Errorf("encode envelope: %d bytes, the limit is %d", len(entry), MaxEntryBytes)
	}
	return entry, nil
}

// checkEnvelope checks the structure of an envelope, but not the content of its records. Apply calls it too, because an
// envelope may have been built in memory.
func checkEnvelope(env *metadatav1.Envelope) error {
	if env == nil {
		return errors.New("no envelope")
	}
	if env.GetFormat() != EnvelopeFormat {
		return fmt.Errorf("format %d is not supported; this build supports %d", env.GetFormat(), EnvelopeFormat)
	}
	if len(env.GetBatches()) == 0 {
		return errors.New("envelope has no batches")
	}
	for i, b := range env.GetBatches() {
		err := checkBatch(b)
		if err == nil {
			err = checkKinds(b)
		}
		if err != nil {
			return fmt.Errorf("batch %d: %w", i, err)
		}
	}
	return nil
}

func checkBatch(b *metadatav1.Batch) error {
	if n := len(b.GetRecords()); n == 0 || n > MaxBatchRecords {
		return fmt.Errorf("batch has %d records, want 1 to %d", n, MaxBatchRecords)
	}
	if n := len(b.GetRequestId()); n != 0 && n != len(UUID{}) {
		return fmt.Errorf("request id has %d bytes, want none or %d", n, len(UUID{}))
	}
	return nil
}

// checkKinds rejects a batch that contains an unknown record kind.
func checkKinds(b *metadatav1.Batch) error {
	for i, r := range b.GetRecords() {
		if recordKind(r) == 0 {
			return fmt.Errorf("record %d has an unknown kind", i)
		}
	}
	return nil
}

// refuseUnknown returns an error for a field or an enum value that this build does not know, at any depth.
func refuseUnknown(m protoreflect.Message) error {
	if n := len(m.GetUnknown()); n != 0 {
		return fmt.Errorf("%s has %d bytes of unknown fields", m.Descriptor().FullName(), n)
	}
	var err error
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() == protoreflect.EnumKind && !f.IsList():
			if f.Enum().Values().ByNumber(v.Enum()) == nil {
				err = fmt.Errorf("%s has the unknown value %d", f.FullName(), v.Enum())
			}
		case f.Kind() != protoreflect.MessageKind:
		case f.IsList():
			err = refuseUnknownIn(v.List())
		default:
			err = refuseUnknown(v.Message())
		}
		return err == nil
	})
	return err
}

func refuseUnknownIn(list protoreflect.List) error {
	for i := range list.Len() {
		if err := refuseUnknown(list.Get(i).Message()); err != nil {
			return err
		}
	}
	return nil
}

// isClaim reports whether the entry is a claim: a single ControllerClaimed record, in an envelope without epoch,
// offsets and digest.
//
// The definition is narrow because a claim skips most of the guard. Any other record in the same entry would take
// effect without proof that it was decided on this image.
func isClaim(env *metadatav1.Envelope) bool {
	if env.ControllerEpoch != nil || env.ClaimOffset != nil || env.FirstMetadataOffset != nil || env.DigestBefore != nil {
		return false
	}
	return len(env.GetBatches()) == 1 && len(env.GetBatches()[0].GetRecords()) == 1 &&
		env.GetBatches()[0].GetRecords()[0].GetControllerClaimed() != nil
}

// recordKinds describes the oneof Record.kind.
var recordKinds protoreflect.OneofDescriptor = (*metadatav1.Record)(nil).ProtoReflect().Descriptor().Oneofs().ByName("kind")

var partitionChangeKind = recordKindNamed("partition_change")

func recordKindNamed(field protoreflect.Name) uint32 {
	return uint32(recordKinds.Fields().ByName(field).Number())
}

// recordKind returns the field number of the record's kind, or 0 if the kind is missing or unknown.
func recordKind(r *metadatav1.Record) uint32 {
	if k, ok := r.GetKind().(*metadatav1.Record_PartitionChange); ok && k.PartitionChange != nil {
		return partitionChangeKind // avoid slow reflection for the most common kind
	}
	m := r.ProtoReflect()
	f := m.WhichOneof(recordKinds)
	if f == nil || !m.Get(f).Message().IsValid() {
		return 0
	}
	return uint32(f.Number())
}
