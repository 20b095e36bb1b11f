package schema

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const (
	// bracketsMax limits the nesting in a schema, and so the stack of its compiler.
	bracketsMax = 20_000
	// protobufBytesMax limits a payload. Two bytes can decode to a message of 300 bytes, and then to a name in JSON.
	protobufBytesMax = 128 << 10
	// nameBytesMax limits the names that JSON repeats for each value.
	nameBytesMax = 160
	// anyBytesMax limits the payload's size times the number of its Any fields, because each copies all that it contains.
	anyBytesMax = 16 << 20
)

// confluentImports are files that Confluent's registry has built in, so schemas import them without a reference.
var confluentImports = map[string]string{
	"confluent/meta.proto": `syntax = "proto3"; package confluent; import "google/protobuf/descriptor.proto";
		message Meta { string doc = 1; map<string, string> params = 2; repeated string tags = 3; }
		extend google.protobuf.FileOptions { Meta file_meta = 1088; }
		extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
		extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
		extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
		extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }`,
	"confluent/type/decimal.proto": `syntax = "proto3"; package confluent.type; message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }`,
}

func compileProtobuf(ctx context.Context, sources []source) (compiled, error) {
	texts, brackets := maps.Clone(confluentImports), 0
	for _, s := range sources {
		texts[s.name] = s.Text
		brackets += strings.Count(s.Text, "{") + strings.Count(s.Text, "[") + strings.Count(s.Text, "<")
	}
	if brackets > bracketsMax {
		return compiled{}, fmt.Errorf("it has more than %d brackets", bracketsMax)
	}
	for _, s := range sources {
		if err := screenProtobuf(s); err != nil {
			return compiled{}, err
		}
	}
	resolver := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)} // never reads a file
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(resolver), MaxParallelism: 1}
	files, err := compiler.Compile(ctx, sources[len(sources)-1].name)
	if err != nil {
		return compiled{}, err
	}
	if err := checkNames(files[0], map[string]bool{}); err != nil {
		return compiled{}, err
	}
	return compiled{format: "Protobuf", decode: func(payload []byte, _ int) (string, []byte, error) { return decodeProtobuf(files, payload) }}, nil
}

// checkNames checks a file and its imports against nameBytesMax.
func checkNames(file protoreflect.FileDescriptor, checked map[string]bool) error {
	if checked[file.Path()] {
		return nil
	}
	checked[file.Path()] = true
	for i := range file.Imports().Len() {
		if err := checkNames(file.Imports().Get(i), checked); err != nil {
			return err
		}
	}
	return walk.Descriptors(file, func(d protoreflect.Descriptor) error {
		name := string(d.Name())
		if field, ok := d.(protoreflect.FieldDescriptor); ok {
			name = field.TextName()
		}
		if len(name) > nameBytesMax {
			return fmt.Errorf("the name %.40s... has more than %d bytes", name, nameBytesMax)
		}
		return nil
	})
}

func decodeProtobuf(files linker.Files, payload []byte) (name string, text []byte, _ error) {
	descriptor, payload, err := selectMessage(files[0], payload)
	if err != nil {
		return "", nil, err
	}
	if name = string(descriptor.FullName()); len(payload) > protobufBytesMax {
		return name, nil, fmt.Errorf("%w: the limit for Protobuf is %d KiB", errTooLarge, protobufBytesMax>>10)
	}
	message, types := dynamicpb.NewMessage(descriptor), &limitedTypes{linker.ResolverFromFile(files[0]), anyBytesMax / (len(payload) + 1)}
	if err := (proto.UnmarshalOptions{AllowPartial: true, Resolver: types, RecursionLimit: depthMax}).Unmarshal(payload,
		message); err != nil {
		return name, nil, err
	}
	text, err = protojson.MarshalOptions{AllowPartial: true, UseProtoNames: true, Resolver: types}.Marshal(message)
	if err != nil {
		return name, nil, err
	}
	var compact bytes.Buffer // protojson adds spaces at random
	err = json.Compact(&compact, text)
	return name, compact.Bytes(), err
}

// selectMessage reads the message indexes: a count, and then a path through the nested messages. An empty path means
// the first message.
func selectMessage(file protoreflect.FileDescriptor, payload []byte) (found protoreflect.MessageDescriptor, rest []byte, _ error) {
	count, n := binary.Varint(payload)
	if n <= 0 || count < 0 {
		return nil, nil, errors.New("the payload has no message indexes")
	}
	rest, messages := payload[n:], file.Messages()
	for range max(count, 1) {
		index := int64(0)
		if count > 0 {
			if index, n = binary.Varint(rest); n <= 0 {
				return nil, nil, errors.New("the message indexes end early")
			}
			rest = rest[n:]
		}
		if index < 0 || index >= int64(messages.Len()) {
			return nil, nil, fmt.Errorf("the schema has no message with the index %d", index)
		}
		found = messages.Get(int(index))
		messages = found.Messages()
	}
	return found, rest, nil
}

// limitedTypes resolves the types of a limited number of Any fields.
type limitedTypes struct {
	linker.Resolver
	left int
}

// FindMessageByURL implements protoregistry.MessageTypeResolver.
func (t *limitedTypes) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	if t.left--; t.left < 0 {
		return nil, errTooLarge
	}
	return t.Resolver.FindMessageByURL(url)
}
