package fsm

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// FirstLevel is the level of [FeatureVersion] of the first release. It needs no FeatureLevel record. Lower levels belong
// to development builds, and no release reads their data.
const FirstLevel int32 = 4

// These are variables only so that package leveltest can make up a next level. No released program changes them.
var (
	// NewestLevel is the highest level that this build reads. It writes nothing above the level of its cluster, so two
	// builds can share a cluster until an operator raises the level (docs/internals/design/metadata.md#levels).
	NewestLevel = FirstLevel
	// AddedAtLevel has the level of each field and enum value that [FirstLevel] does not have. A record kind is a field of
	// Record. The fields of a new message need no entry, because the field that contains the message has one.
	//
	// TestEveryAdditionHasALevel in fsm/leveltest compares this table with the schemas of the earlier levels.
	AddedAtLevel = map[protoreflect.FullName]int32{}
)

// ErrDevelopmentBuild is returned for data from before [FirstLevel]. The text continues a sentence about the data.
var ErrDevelopmentBuild = errors.New("was written by a development build from before the first release, and this build cannot read it")

// DevelopmentBuildFix is the next step after [ErrDevelopmentBuild].
const DevelopmentBuildFix = "use the build that wrote it, or create a new cluster in empty directories"

// Level returns the cluster's level of [FeatureVersion].
func (img *Image) Level() int32 { return img.FinalizedLevel(FeatureVersion) }

// LeastLevel returns the level at which a field or an enum value of the metadata schema was added to its parent.
func LeastLevel(name protoreflect.FullName) int32 { return max(FirstLevel, AddedAtLevel[name]) }

// CheckLevel returns an error if m uses a record kind, a field or an enum value above level, at any depth. A node
// that supports only that level would freeze at m (I3).
func CheckLevel(m proto.Message, level int32) error {
	if level >= NewestLevel {
		return nil
	}
	if name := findAbove(m.ProtoReflect(), AddedAtLevel, level); name != "" {
		return fmt.Errorf("%[1]s needs %[2]s %[3]d, but the cluster is at level %[4]d; upgrade every node, then run `skiff feature upgrade %[2]s=%[3]d`",
			name, FeatureVersion, LeastLevel(name), level)
	}
	return nil
}

// findAbove returns the name of a field or an enum value in m that the table puts above level, or "".
func findAbove(m protoreflect.Message, table map[protoreflect.FullName]int32, level int32) (found protoreflect.FullName) {
	visit := func(f protoreflect.FieldDescriptor, v protoreflect.Value) {
		if f.Message() != nil {
			found = findAbove(v.Message(), table, level)
		} else if value := f.Enum().Values().ByNumber(v.Enum()); value != nil && table[value.FullName()] > level {
			found = value.FullName()
		}
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case table[f.FullName()] > level:
			found = f.FullName()
		case f.Message() == nil && f.Enum() == nil:
		case f.IsList():
			for i := 0; i < v.List().Len() && found == ""; i++ {
				visit(f, v.List().Get(i))
			}
		default:
			visit(f, v)
		}
		return found == ""
	})
	return found
}

// CheckReadable returns an error if this build cannot read data of the given level; 0 means [FirstLevel]. The text
// continues a sentence about the data.
func CheckReadable(level int32) error {
	if level != 0 && level < FirstLevel {
		return ErrDevelopmentBuild
	}
	if level > NewestLevel {
		return fmt.Errorf("needs %s >= %d, but this build supports up to %d", FeatureVersion, level, NewestLevel)
	}
	return nil
}
