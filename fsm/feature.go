package fsm

import (
	"errors"
	"fmt"
	"iter"

	"github.com/benbjohnson/immutable"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Feature names (KIP-584).
const (
	// FeatureVersion controls which records may be written, like Kafka's metadata.version.
	FeatureVersion = "skiff.version"
	// FeatureELR is always 1: the controller tracks the replicas outside the ISR that still have all committed records
	// (KIP-966). It is not stored.
	FeatureELR = "eligible.leader.replicas.version"
	// FeatureKafkaVersion exists only for Kafka's tools, which derive the cluster's release from it. Its level is
	// always [KafkaVersionLevel] and is not stored.
	FeatureKafkaVersion = "metadata.version"
	// FeatureTransactionVersion is always 2: clients raise the producer epoch with every transaction (KIP-890).
	FeatureTransactionVersion = "transaction.version"
	// FeatureGroupVersion is always 1: consumers may use the group protocol of KIP-848.
	FeatureGroupVersion = "group.version"
	// FeatureFollowerReads is in the registration of a broker that serves consumers as a follower (KIP-392). It describes
	// that process only, so the cluster has no level of it.
	FeatureFollowerReads = "skiff.follower.reads"
)

// KafkaVersionLevel is Kafka's number for 4.1-IV1, the release whose protocol Skiff speaks.
const KafkaVersionLevel = 27

// Supported returns the feature levels that this build supports, sorted by name. Processes send them when they
// register.
func Supported() []Feature {
	return []Feature{{Name: FeatureVersion, Min: FirstLevel, Max: NewestLevel}}
}

// Derived returns the features that Kafka's clients and tools read, and that no record stores. Their level is Max.
func Derived() []Feature {
	return []Feature{
		{Name: FeatureKafkaVersion, Min: KafkaVersionLevel, Max: KafkaVersionLevel},
		{Name: FeatureTransactionVersion, Max: 2},
		{Name: FeatureGroupVersion, Max: 1},
		{Name: FeatureELR, Max: 1},
	}
}

// maxFeatureLevels bounds the features that have a level (I20).
const maxFeatureLevels = 256

// FeatureLevel returns the stored level of a feature, or 0.
func (img *Image) FeatureLevel(name string) int32 {
	level, _ := img.features.Get(name)
	return level
}

// FinalizedLevel is like FeatureLevel, but includes implicit and derived levels.
func (img *Image) FinalizedLevel(name string) int32 {
	if name == FeatureVersion {
		return max(FirstLevel, img.FeatureLevel(name))
	}
	for _, f := range Derived() {
		if f.Name == name {
			return f.Max
		}
	}
	return img.FeatureLevel(name)
}

// FeatureLevels yields the features that have a level above 0, by name.
func (img *Image) FeatureLevels() iter.Seq2[string, int32] { return sortedPairs(img.features) }

func checkFeatureLevel(name string, level int32) error {
	if name == "" || len(name) > maxStringBytes {
		return fmt.Errorf("name has %d bytes, want 1 to %d", len(name), maxStringBytes)
	}
	if level < 0 {
		return fmt.Errorf("level %d is negative", level)
	}
	return nil
}

func featureSum(name string, level int32) sum {
	var buf canonicalBuf
	c := newCanonical(buf[:], featureObject)
	c = c.string(name)
	c = c.int32(level)
	return c.sum()
}

// featureLevel sets the level of a feature. Level 0 removes the feature.
func (f *fold) featureLevel(r *metadatav1.FeatureLevel) error {
	name, level := r.GetName(), r.GetLevel()
	if err := checkFeatureLevel(name, level); err != nil {
		return violation(0, "feature", "%v", err)
	}
	if name == FeatureVersion {
		// A level can also change how old records are folded, so it is not safe to continue until an unknown one.
		if err := CheckReadable(level); err != nil {
			return violation(0, "cluster", "%v", err)
		}
	}
	if level != 0 {
		return featureTable.set(f, name, level)
	}
	featureTable.delete(f, name)
	return nil
}

var featureTable = &table[string, int32]{
	name: "features", limit: maxFeatureLevels, public: true, compare: byName, field: "feature_level",
	in:      func(img *Image) **immutable.SortedMap[string, int32] { return &img.features },
	changed: func(d *Delta) *[]string { return &d.Features },
	sum:     featureSum,
	record: func(name string, level int32) *metadatav1.Record {
		r := &metadatav1.FeatureLevel{Name: name, Level: level}
		return &metadatav1.Record{Kind: &metadatav1.Record_FeatureLevel{FeatureLevel: r}}
	},
	parse: func(r *metadatav1.Record) (string, int32, error) {
		name, level := r.GetFeatureLevel().GetName(), r.GetFeatureLevel().GetLevel()
		if level == 0 {
			return name, level, fmt.Errorf("feature %q has no level", name)
		}
		return name, level, checkFeatureLevel(name, level)
	},
	line: func(name string, level int32) string { return fmt.Sprintf("feature %s level %d", name, level) },
}

// clearELR empties the ELR and the last known ELR of one topic or of all topics, like Kafka's ClearElrRecord. A
// partition with an empty ISR keeps both, because they are its only candidates for leader (I8).
//
// An ELR is valid only for the min.insync.replicas under which it was built. With a minimum of 2, ISR [1] and
// ELR [2], the high watermark cannot advance, so broker 2 has all committed records. If the minimum drops to 1,
// broker 1 commits alone and broker 2 is no longer a safe leader.
func (f *fold) clearELR(r *metadatav1.ClearElr) error {
	if name := r.GetTopicName(); name != "" {
		id, ok := f.img.names.Get(name)
		if !ok {
			return violation(0, "topic "+name, "does not exist")
		}
		return f.clearTopicELR(id)
	}
	for it := f.img.names.Iterator(); !it.Done(); {
		_, id, _ := it.Next()
		if err := f.clearTopicELR(id); err != nil {
			return err
		}
	}
	return nil
}

// clearTopicELR starts an edit only if the topic has something to clear. Otherwise one record for the whole
// cluster would copy every topic and list it in the Delta.
func (f *fold) clearTopicELR(id UUID) error {
	if e, edited := f.edits[id]; edited {
		return f.clearEdited(e)
	}
	t, ok := f.img.topics.get(id)
	if !ok {
		return nil
	}
	for _, p := range t.Partitions() {
		if p.clearableELR() {
			e, err := f.edit(id.Bytes())
			if err != nil {
				return err
			}
			return f.clearEdited(e)
		}
	}
	return nil
}

func (p *Partition) clearableELR() bool {
	return len(p.ISR) > 0 && len(p.ELR)+len(p.LastKnownELR) > 0
}

func (f *fold) clearEdited(e *topicEdit) error {
	if e.after == nil {
		return nil
	}
	for i, p := range e.after.Partitions() {
		if !p.clearableELR() {
			continue
		}
		q, err := p.Changed(&metadatav1.PartitionChange{EligibleLeaderReplicas: &metadatav1.BrokerIDs{}, LastKnownElr: &metadatav1.BrokerIDs{}})
		if err != nil {
			return violation(9, partitionName{e.after.name, i}.String(), "%v", err)
		}
		f.setPartition(e, i, &p, &q)
	}
	return nil
}

// FirstLevel is the level of [FeatureVersion] of the first release. It needs no FeatureLevel record. Lower levels
// belong to development builds, and no release reads their data.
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
var ErrDevelopmentBuild = errors.New(
	"was written by a development build from before the first release, and this build cannot read it")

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
