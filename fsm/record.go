package fsm

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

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
