package output

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Message returns the fields of a protobuf message by their names in the schema, for [Print]. Zero values and empty
// lists are included. It does not use protojson, which prints offsets as strings, and ids in another base64 than Kafka.
func Message(m proto.Message) map[string]any {
	values, message := map[string]any{}, m.ProtoReflect()
	for i, fields := 0, message.Descriptor().Fields(); i < fields.Len(); i++ {
		field := fields.Get(i)
		switch name, value := field.TextName(), message.Get(field); {
		case field.IsList():
			list := make([]any, value.List().Len())
			for n := range list {
				list[n] = plainValue(field, value.List().Get(n))
			}
			values[name] = list
		case field.ContainingOneof() == nil || message.Has(field):
			values[name] = plainValue(field, value)
		}
	}
	return values
}

// plainValue converts one value of a field. Ids and lineages get the form in which commands accept and print them.
func plainValue(field protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch v := value.Interface().(type) {
	case protoreflect.Message:
		if !v.IsValid() {
			return nil
		}
		if lineage, ok := v.Interface().(*metadatav1.LineageID); ok {
			if id, err := fsm.LineageIDFromProto(lineage); err == nil {
				return id.String()
			}
		}
		return Message(v.Interface())
	case protoreflect.EnumNumber:
		if known := field.Enum().Values().ByNumber(v); known != nil {
			return known.Name()
		}
	case []byte:
		if id, err := fsm.UUIDFromBytes(v); err == nil {
			return id.String()
		}
	}
	return value.Interface()
}
