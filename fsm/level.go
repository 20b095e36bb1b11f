package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Levels of [FeatureVersion]. A build reads every level up to [NewestLevel], and writes nothing above the level of its
// cluster. So two builds can share a cluster until an operator raises the level (ADR 0057).
const (
	// Level1 is implicit: it has no FeatureLevel record.
	Level1 int32 = 1
	// Level2 adds changes of the quorum's voters, and logins with delegation tokens.
	Level2 int32 = 2
	// Level3 adds the balancer's marks, denied certificates, group configs, ACLs for address ranges, the epoch of a partition's latest unclean election, and transactions.
	Level3 int32 = 3
	// NewestLevel is the highest level that this build supports.
	NewestLevel = Level3
)

// addedAtLevel has the level of each field and enum value that level 1 does not have. A record kind is a field of
// Record. The fields of a new message need no entry, because the field that contains the message has one.
//
// TestEveryAdditionHasALevel in fsm/leveltest compares this table with the schemas of the earlier levels.
var addedAtLevel = map[protoreflect.FullName]int32{
	"metadata.v1.DelegationToken.credentials": Level2,
	"metadata.v1.LineageStarted.level":        Level2,
	"metadata.v1.Record.quorum_voter":         Level2,

	"metadata.v1.CONFIG_RESOURCE_TYPE_GROUP":       Level3,
	"metadata.v1.Partition.unclean_leader_epoch":   Level3,
	"metadata.v1.Record.balance_mark":              Level3,
	"metadata.v1.Record.denied_certificate":        Level3,
	"metadata.v1.Record.remove_denied_certificate": Level3,
}

// Level returns the cluster's level of [FeatureVersion].
func (img *Image) Level() int32 { return img.FinalizedLevel(FeatureVersion) }

// LeastLevel returns the level at which a field or an enum value of the metadata schema was added to its parent.
func LeastLevel(name protoreflect.FullName) int32 { return max(Level1, addedAtLevel[name]) }

// LevelError is returned for a change that is not allowed at the cluster's level.
type LevelError struct {
	// What names the change, for example "changing voters".
	What string
	// Needs is the least level that allows the change, and Level is the cluster's.
	Needs, Level int32
}

// Error names both levels and the command that raises the cluster's.
func (e *LevelError) Error() string {
	return fmt.Sprintf("%[1]s needs %[2]s %[3]d, but the cluster is at level %[4]d; upgrade every node, then run `skiff feature upgrade %[2]s=%[3]d`",
		e.What, FeatureVersion, e.Needs, e.Level)
}

// CheckLevel returns a *LevelError if m uses a record kind, a field or an enum value above level, at any depth. A node
// that supports only that level would freeze at m (I3).
func CheckLevel(m proto.Message, level int32) error {
	if level >= NewestLevel {
		return nil
	}
	if name := findAbove(m.ProtoReflect(), addedAtLevel, level); name != "" {
		return &LevelError{What: string(name), Needs: LeastLevel(name), Level: level}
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

// CheckReadable returns an error if this build is too old for data of the given level. The text continues a sentence
// whose subject is the data.
func CheckReadable(level int32) error {
	if level > NewestLevel {
		return fmt.Errorf("needs %s >= %d, but this build supports up to %d", FeatureVersion, level, NewestLevel)
	}
	return nil
}
