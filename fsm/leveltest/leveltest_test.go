package leveltest

import (
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/skiffmq/skiff/fsm"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func TestMain(m *testing.M) {
	defer MakeUpNextLevel()()
	m.Run()
}

// scope is a file or a message.
type scope interface {
	Messages() protoreflect.MessageDescriptors
	Enums() protoreflect.EnumDescriptors
}

// members returns all fields and enum values that are declared in a scope.
func members(s scope) (list []protoreflect.Descriptor) {
	for i := range s.Enums().Len() {
		values := s.Enums().Get(i).Values()
		for j := range values.Len() {
			list = append(list, values.Get(j))
		}
	}
	for i := range s.Messages().Len() {
		m := s.Messages().Get(i)
		for j := range m.Fields().Len() {
			list = append(list, m.Fields().Get(j))
		}
		list = append(list, members(m)...)
	}
	return list
}

// wrongLevels lists the members of a file on which fsm.LeastLevel and a saved schema disagree.
func wrongLevels(t *testing.T, file protoreflect.FileDescriptor) (list []string) {
	t.Helper()
	byLevel, err := schemas()
	if err != nil {
		t.Fatal(err)
	}
	for level, schema := range byLevel {
		has := func(d protoreflect.Descriptor) bool {
			_, err := schema.FindDescriptorByName(d.FullName())
			return err == nil
		}
		for _, d := range members(file) {
			if has(d.Parent()) && has(d) != (fsm.LeastLevel(d.FullName()) <= level) {
				list = append(list, string(d.FullName()))
			}
		}
	}
	slices.Sort(list)
	return slices.Compact(list)
}

func TestEveryAdditionHasALevel(t *testing.T) {
	files := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("metadata.v1", func(file protoreflect.FileDescriptor) bool {
		files++
		for _, name := range wrongLevels(t, file) {
			t.Errorf("%s has a wrong level or none; correct AddedAtLevel in fsm/feature.go", name)
		}
		return true
	})
	if files < 2 {
		t.Errorf("only %d files were checked", files)
	}
}

func TestAdditionWithoutALevelIsFound(t *testing.T) {
	original := metadatav1.File_metadata_v1_record_proto
	edited := protodesc.ToFileDescriptorProto(original)
	topic, hold := edited.GetMessageType()[original.Messages().ByName("Topic").Index()], edited.GetEnumType()[original.Enums().ByName("BrokerHold").Index()]
	topic.Field = append(topic.Field, &descriptorpb.FieldDescriptorProto{
		Name: proto.String("planted"), Number: proto.Int32(99), Type: descriptorpb.FieldDescriptorProto_TYPE_BOOL.Enum(),
	})
	hold.Value = append(hold.Value,
		&descriptorpb.EnumValueDescriptorProto{Name: proto.String("BROKER_HOLD_PLANTED"), Number: proto.Int32(99)})
	file, err := protodesc.NewFile(edited, protoregistry.GlobalFiles)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := wrongLevels(t,
		file), []string{"metadata.v1.BROKER_HOLD_PLANTED", "metadata.v1.Topic.planted"}; !slices.Equal(got, want) {
		t.Errorf("found %v, want %v", got, want)
	}
	if got := disagreements(file); len(got) != 3 { // two records have a BrokerHold
		t.Errorf("want 3 envelopes that pass the gate but cannot be read, got %q", got)
	}
}

// samples returns one message for each path to a scalar field or an enum value, with only that path set.
func samples(d protoreflect.MessageDescriptor) (list []protoreflect.Message) {
	for i := range d.Fields().Len() {
		f := d.Fields().Get(i)
		for _, v := range sampleValues(f) {
			m := dynamicpb.NewMessage(d)
			if f.IsList() {
				m.Mutable(f).List().Append(v)
			} else {
				m.Set(f, v)
			}
			list = append(list, m)
		}
	}
	return append(list, dynamicpb.NewMessage(d))
}

func sampleValues(f protoreflect.FieldDescriptor) (list []protoreflect.Value) {
	switch {
	case f.Message() != nil:
		for _, m := range samples(f.Message()) {
			list = append(list, protoreflect.ValueOf(m))
		}
	case f.Enum() != nil:
		for i := range f.Enum().Values().Len() {
			list = append(list, protoreflect.ValueOf(f.Enum().Values().Get(i).Number()))
		}
	default:
		list = append(list, protoreflect.ValueOf(map[string]any{
			"bool": true, "int32": int32(1), "int64": int64(1), "uint32": uint32(1), "uint64": uint64(1), "fixed64": uint64(1),
			"double": 1.0, "string": "x", "bytes": []byte{1},
		}[f.Kind().String()]))
	}
	return list
}

// disagreements lists the sample envelopes that only one of the gate and a saved schema accepts.
func disagreements(file protoreflect.FileDescriptor) (list []string) {
	for _, m := range samples(file.Messages().ByName("Envelope")) {
		for level := fsm.FirstLevel; level < fsm.NewestLevel; level++ {
			gate, reader := fsm.CheckLevel(m.Interface(), level), Check(m.Interface(), level)
			if (gate == nil) != (reader == nil) {
				list = append(list, fmt.Sprintf("%v at level %d: gate: %v, reader: %v", m, level, gate, reader))
				break
			}
		}
	}
	return list
}

func TestGatePassesExactlyWhatOlderBuildsCanRead(t *testing.T) {
	for _, line := range disagreements(metadatav1.File_metadata_v1_record_proto) {
		t.Error(line)
	}
}
