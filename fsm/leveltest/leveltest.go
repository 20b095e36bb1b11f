// Package leveltest decodes metadata as a build of an earlier level of skiff.version does.
//
// It uses the saved schemas of those builds, and not the table in package fsm. So it finds what that table misses.
// Before adding level N+1, save the schema of the last release with `make level-schema LEVEL=N`.
package leveltest

import (
	"embed"
	"encoding/binary"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

//go:embed testdata
var saved embed.FS

// schemas returns the schema of each level below fsm.NewestLevel.
var schemas = sync.OnceValues(loadSchemas)

func loadSchemas() (map[int32]*protoregistry.Files, error) {
	byLevel := map[int32]*protoregistry.Files{}
	for level := fsm.FirstLevel; level < fsm.NewestLevel; level++ {
		var set descriptorpb.FileDescriptorSet
		data, err := saved.ReadFile(fmt.Sprintf("testdata/level%d.binpb", level))
		if err == nil {
			err = proto.Unmarshal(data, &set)
		}
		if err == nil {
			byLevel[level], err = protodesc.NewFiles(&set)
		}
		if err != nil {
			return nil, fmt.Errorf("load the schema of level %d: %w", level, err)
		}
	}
	return byLevel, nil
}

// Check returns an error if a build of the given level would find an unknown field or enum value in m, at any depth.
func Check(m proto.Message, level int32) error {
	if level >= fsm.NewestLevel {
		return nil
	}
	byLevel, err := schemas()
	if err != nil {
		return err
	}
	name := proto.MessageName(m)
	kind, err := dynamicpb.NewTypes(byLevel[level]).FindMessageByName(name)
	if err != nil {
		return fmt.Errorf("level %d has no message %s: %w", level, name, err)
	}
	decoded := kind.New()
	data, err := proto.Marshal(m)
	if err == nil {
		err = proto.Unmarshal(data, decoded.Interface())
	}
	if err == nil {
		err = protorange.Range(decoded, refuseUnknown)
	}
	if err != nil {
		return fmt.Errorf("a build of level %d cannot read this: %w", level, err)
	}
	return nil
}

// refuseUnknown checks the last value of a path.
func refuseUnknown(p protopath.Values) error {
	last := p.Index(-1)
	if last.Step.Kind() == protopath.UnknownAccessStep {
		return fmt.Errorf("%s is an unknown field", p.Path)
	}
	number, isEnum := last.Value.Interface().(protoreflect.EnumNumber)
	if !isEnum {
		return nil
	}
	field := last.Step.FieldDescriptor()
	if field == nil { // an element of a list
		field = p.Index(-2).Step.FieldDescriptor()
	}
	if field.Enum().Values().ByNumber(number) == nil {
		return fmt.Errorf("%s has the unknown value %d", p.Path, number)
	}
	return nil
}

// Sizes from docs/internals/formats/snapshot.md. A frame starts with its kind, its length and its checksum.
const (
	preambleBytes  = 8 + 4
	frameHeadBytes = 1 + 4 + 4
)

// CheckSnapshot runs [Check] on the header, the chunks and the trailer of a snapshot. It does not verify checksums.
func CheckSnapshot(data []byte, level int32) error {
	trailer := &metadatav1.SnapshotTrailer{}
	kinds := map[byte]proto.Message{1: &metadatav1.SnapshotHeader{}, 2: &metadatav1.SnapshotChunk{}, 3: trailer}
	for start := preambleBytes; start+frameHeadBytes <= len(data); {
		m, known := kinds[data[start]]
		if !known {
			return fmt.Errorf("the frame at byte %d has the unknown kind %d", start, data[start])
		}
		end := start + frameHeadBytes + int(binary.BigEndian.Uint32(data[start+1:]))
		if end > len(data) {
			break
		}
		err := proto.Unmarshal(data[start+frameHeadBytes:end], m)
		if err == nil {
			err = Check(m, level)
		}
		if err != nil {
			return fmt.Errorf("the frame at byte %d: %w", start, err)
		}
		if m == trailer && end == len(data) {
			return nil
		}
		start = end
	}
	return fsm.ErrSnapshotTruncated
}
