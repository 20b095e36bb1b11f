package fsm

import (
	"errors"
	"fmt"
	"iter"

	"github.com/benbjohnson/immutable"

	"github.com/skiffmq/skiff/internal/pattern"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxMirrors bounds the mirrors of a cluster (I20), so that all fit into a broker's health report.
const MaxMirrors = 16

// Mirror makes the brokers copy topics of another cluster (docs/internals/design/mirroring.md).
// Mirrors can be compared with ==.
type Mirror struct {
	Name            string
	SourceClusterID string
	// Topics, ExcludeTopics and Groups are regular expressions for whole names. An empty one matches nothing. The fold
	// does not parse them.
	Topics, ExcludeTopics, Groups string
	// BytesPerSecond limits what each broker copies. 0 means no limit.
	BytesPerSecond int64
	Paused         bool
}

// String returns the fields after the name.
func (m Mirror) String() string {
	return fmt.Sprintf("source=%s topics=%q exclude_topics=%q groups=%q bytes_per_second=%d paused=%t",
		m.SourceClusterID, m.Topics, m.ExcludeTopics, m.Groups, m.BytesPerSecond, m.Paused)
}

// Record converts the mirror to a metadata record.
func (m Mirror) Record() *metadatav1.Mirror {
	return &metadatav1.Mirror{
		Name: m.Name, SourceClusterId: m.SourceClusterID, Topics: m.Topics, ExcludeTopics: m.ExcludeTopics,
		Groups: m.Groups, BytesPerSecond: m.BytesPerSecond, Paused: m.Paused,
	}
}

// MirrorFromRecord converts a record. It fails if the fold would reject the record.
func MirrorFromRecord(r *metadatav1.Mirror) (Mirror, error) {
	m := Mirror{
		Name: r.GetName(), SourceClusterID: r.GetSourceClusterId(), Topics: r.GetTopics(),
		ExcludeTopics: r.GetExcludeTopics(), Groups: r.GetGroups(), BytesPerSecond: r.GetBytesPerSecond(),
		Paused: r.GetPaused(),
	}
	switch err := CheckTopicName(m.Name); {
	case err != nil:
		return m, fmt.Errorf("a mirror's name follows the rules of a topic's: %w", err)
	case m.BytesPerSecond < 0:
		return m, fmt.Errorf("the rate is %d bytes per second, want 0 for no limit, or more", m.BytesPerSecond)
	case max(len(m.ExcludeTopics), len(m.Groups)) > maxStringBytes:
		return m, fmt.Errorf("a pattern has more than %d bytes", maxStringBytes)
	}
	return m, errors.Join(checkText("the source's cluster id", m.SourceClusterID),
		checkText("the pattern for topics", m.Topics))
}

// MirrorSelector holds the compiled patterns of a mirror.
type MirrorSelector struct {
	topics, excluded, groups func(name string) bool
}

// Selector compiles the patterns. The error names the one that is invalid.
func (m Mirror) Selector() (s MirrorSelector, err error) {
	compile := func(what, text string) func(string) bool {
		matches, invalid := pattern.Compile(text)
		if invalid != nil {
			err = fmt.Errorf("pattern for %s: %w", what, invalid)
		}
		return func(name string) bool { return text != "" && matches(name) }
	}
	s.topics, s.excluded = compile("topics", m.Topics), compile("excluded topics", m.ExcludeTopics)
	s.groups = compile("groups", m.Groups)
	return s, err
}

// Topic reports whether the mirror copies the source's topic of that name. It never copies Kafka's internal topics.
// Nor does it copy a name that collides with one of Skiff's, because that topic could then not be created.
func (s MirrorSelector) Topic(name string) bool {
	normal, _ := normalName(name)
	internal := IsInternalTopic(normal) || name == "__share_group_state" || name == "__remote_log_metadata"
	return !internal && s.topics(name) && !s.excluded(name)
}

// Group reports whether the mirror copies the offsets of a group.
func (s MirrorSelector) Group(id string) bool { return s.groups(id) }

// Mirror returns the mirror of a name.
func (img *Image) Mirror(name string) (Mirror, bool) { return img.mirrors.Get(name) }

// Mirrors yields the mirrors by name.
func (img *Image) Mirrors() iter.Seq[Mirror] { return sortedValues(img.mirrors) }

var mirrorTable = &table[string, Mirror]{
	name: "mirrors", limit: MaxMirrors, public: true, compare: byName, field: "mirror",
	in:      func(img *Image) **immutable.SortedMap[string, Mirror] { return &img.mirrors },
	changed: func(d *Delta) *[]string { return &d.Mirrors },
	sum: func(_ string, m Mirror) sum {
		var buf canonicalBuf
		return newCanonical(buf[:], mirrorObject).string(m.Name).string(m.SourceClusterID).string(m.Topics).
			string(m.ExcludeTopics).string(m.Groups).int64(m.BytesPerSecond).bool(m.Paused).sum()
	},
	record: func(_ string, m Mirror) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_Mirror{Mirror: m.Record()}}
	},
	parse: func(r *metadatav1.Record) (string, Mirror, error) {
		m, err := MirrorFromRecord(r.GetMirror())
		return m.Name, m, err
	},
	line: func(name string, m Mirror) string { return fmt.Sprintf("mirror %s %s", name, m) },
	change: func(w *changeWalk, name string, a, b Mirror) {
		w.setting("mirror", name, "settings", orNothing(a), orNothing(b))
	},
}

// mirror creates or replaces a mirror. Its source cannot change, because its topics hold that cluster's records.
func (f *fold) mirror(r *metadatav1.Mirror) error {
	m, err := MirrorFromRecord(r)
	if err != nil {
		return violation(0, "mirror", "%v", err)
	}
	if old, ok := f.img.Mirror(m.Name); ok && old.SourceClusterID != m.SourceClusterID {
		return violation(0, "mirror "+m.Name, "has the source %s", old.SourceClusterID)
	}
	return mirrorTable.set(f, m.Name, m)
}

func (f *fold) removeMirror(r *metadatav1.RemoveMirror) error {
	for t := range f.img.TopicMirrors() {
		if t.Mirror != r.GetName() {
			continue
		}
		if !t.Promoted {
			return violation(37, "mirror "+t.Mirror, "topic %s still follows it", t.Topic)
		}
		topicMirrorTable.delete(f, t.Topic)
	}
	if !mirrorTable.delete(f, r.GetName()) {
		return violation(0, "mirror", "%.100q does not exist", r.GetName())
	}
	return nil
}
