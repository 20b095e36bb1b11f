package leveltest

import (
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/skiffmq/skiff/fsm"
)

// madeUpAddition is the record kind that only the made-up level may write.
const madeUpAddition protoreflect.FullName = "metadata.v1.Record.denied_certificate"

// MakeUpNextLevel makes this process a build of the next level, which pretends that denying a certificate is new. It
// changes variables of package fsm, so a test that calls it must not be parallel.
func MakeUpNextLevel() (undo func()) {
	newest, added, released := fsm.NewestLevel, fsm.AddedAtLevel, schemas
	earlier, failed := released()
	fsm.NewestLevel, fsm.AddedAtLevel = newest+1, maps.Clone(added)
	fsm.AddedAtLevel[madeUpAddition] = fsm.NewestLevel
	schemas = sync.OnceValues(func() (byLevel map[int32]*protoregistry.Files, err error) {
		if failed != nil {
			return nil, failed
		}
		byLevel = maps.Clone(earlier)
		byLevel[newest], err = schemaWithout(madeUpAddition)
		return byLevel, err
	})
	return func() { fsm.NewestLevel, fsm.AddedAtLevel, schemas = newest, added, released }
}

// schemaWithout returns the schema of this build without one field.
func schemaWithout(field protoreflect.FullName) (*protoregistry.Files, error) {
	var set descriptorpb.FileDescriptorSet
	protoregistry.GlobalFiles.RangeFilesByPackage("metadata.v1", func(file protoreflect.FileDescriptor) bool {
		edited := protodesc.ToFileDescriptorProto(file)
		for _, m := range edited.GetMessageType() {
			m.Field = slices.DeleteFunc(m.Field, func(f *descriptorpb.FieldDescriptorProto) bool {
				return m.GetName() == string(field.Parent().Name()) && f.GetName() == string(field.Name())
			})
		}
		set.File = append(set.File, edited)
		return true
	})
	return protodesc.NewFiles(&set)
}
