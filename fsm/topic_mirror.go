package fsm

import (
	"errors"
	"fmt"
	"iter"

	"github.com/benbjohnson/immutable"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// MaxTopicMirrors bounds the mirrored and the promoted topics of a cluster (I20).
const MaxTopicMirrors = 1_000_000

// TopicMirror marks a topic as the copy of the source's topic of the same name. Values can be compared with ==.
type TopicMirror struct {
	Mirror, Topic string
	// TopicID is the id in this cluster. After the promotion, that topic may have been deleted.
	TopicID UUID
	// SourceTopicID is zero if the source had no topic ids.
	SourceTopicID UUID
	// Promoted means that the topic is an ordinary one now. This mirror does not copy the name again, even after a
	// deletion: the reset tool of Kafka Streams deletes topics, and would get the old records back. Another mirror can.
	Promoted bool
}

// String returns the state and the mirror.
func (t TopicMirror) String() string {
	if t.Promoted {
		return "promoted from mirror " + t.Mirror
	}
	return "follows mirror " + t.Mirror
}

// SameSource reports whether the source's topic with that id can be the one that was copied. A zero id proves nothing.
func (t TopicMirror) SameSource(id UUID) bool {
	return id.IsZero() || t.SourceTopicID.IsZero() || id == t.SourceTopicID
}

// Record converts t to a metadata record.
func (t TopicMirror) Record() *metadatav1.TopicMirror {
	r := &metadatav1.TopicMirror{Mirror: t.Mirror, Topic: t.Topic, TopicId: t.TopicID.Bytes(), Promoted: t.Promoted}
	if !t.SourceTopicID.IsZero() {
		r.SourceTopicId = t.SourceTopicID.Bytes()
	}
	return r
}

// TopicMirrorFromRecord converts a record, and checks its fields.
func TopicMirrorFromRecord(r *metadatav1.TopicMirror) (t TopicMirror, err error) {
	t = TopicMirror{Mirror: r.GetMirror(), Topic: r.GetTopic(), Promoted: r.GetPromoted()}
	t.TopicID, err = requireUUID("topic id", r.GetTopicId())
	if err == nil && len(r.GetSourceTopicId()) > 0 {
		t.SourceTopicID, err = requireUUID("source topic id", r.GetSourceTopicId())
	}
	return t, errors.Join(err, CheckTopicName(t.Topic))
}

// TopicMirror returns the record of a topic name that is mirrored or promoted.
func (img *Image) TopicMirror(topic string) (TopicMirror, bool) { return img.topicMirrors.Get(topic) }

// TopicMirrors yields the mirrored and the promoted topics by name.
func (img *Image) TopicMirrors() iter.Seq[TopicMirror] { return sortedValues(img.topicMirrors) }

// IsMirrored reports whether a topic follows a mirror, and so is read-only.
func (img *Image) IsMirrored(topic string) bool {
	t, ok := img.topicMirrors.Get(topic)
	return ok && !t.Promoted
}

// MirrorOf returns the name of the mirror that a topic follows, or "".
func (img *Image) MirrorOf(topic string) string {
	if t, _ := img.topicMirrors.Get(topic); !t.Promoted {
		return t.Mirror
	}
	return ""
}

var topicMirrorTable = &table[string, TopicMirror]{
	name: "mirrored topics", limit: MaxTopicMirrors, public: true, compare: byName, field: "topic_mirror",
	in:      func(img *Image) **immutable.SortedMap[string, TopicMirror] { return &img.topicMirrors },
	changed: func(d *Delta) *[]string { return &d.TopicMirrors },
	sum: func(_ string, t TopicMirror) sum {
		var buf canonicalBuf
		return newCanonical(buf[:], topicMirrorObject).string(t.Mirror).string(t.Topic).uuid(t.TopicID).
			uuid(t.SourceTopicID).bool(t.Promoted).sum()
	},
	record: func(_ string, t TopicMirror) *metadatav1.Record {
		return &metadatav1.Record{Kind: &metadatav1.Record_TopicMirror{TopicMirror: t.Record()}}
	},
	parse: func(r *metadatav1.Record) (string, TopicMirror, error) {
		t, err := TopicMirrorFromRecord(r.GetTopicMirror())
		return t.Topic, t, err
	},
	fits: checkTopicMirror,
	line: func(name string, t TopicMirror) string { return fmt.Sprintf("topic %s %s", name, t) },
	change: func(w *changeWalk, name string, a, b TopicMirror) {
		w.setting("topic", name, "mirror", orNothing(a), orNothing(b))
	},
}

// checkTopicMirror checks that the mirror exists, and that a topic that follows it does.
func checkTopicMirror(img *Image, _ string, t TopicMirror) *Violation {
	if _, ok := img.Mirror(t.Mirror); !ok {
		return violation(37, "topic "+t.Topic, "mirror %.100q does not exist", t.Mirror)
	}
	if id, _ := img.names.Get(t.Topic); !t.Promoted && id != t.TopicID {
		return violation(37, "topic "+t.Topic, "does not have the id %s of its mirror", t.TopicID)
	}
	return nil
}

// topicMirror marks a topic that the same entry has created, or promotes one. An existing topic cannot become a
// mirror, because producers may have written to it (I37).
func (f *fold) topicMirror(r *metadatav1.TopicMirror) error {
	t, err := TopicMirrorFromRecord(r)
	if err != nil {
		return violation(0, "topic mirror", "%v", err)
	}
	old, exists := f.img.TopicMirror(t.Topic)
	promotes := exists && !old.Promoted && t.Promoted
	free := !exists || old.Promoted && old.Mirror != t.Mirror
	old.Promoted = true
	e := f.edits[t.TopicID]
	if marks := free && !t.Promoted && e != nil && e.before == nil; !marks && !(promotes && old == t) {
		return violation(37, "topic "+t.Topic, "is not new, and the record does not promote it")
	}
	if v := checkTopicMirror(f.img, t.Topic, t); v != nil {
		return v
	}
	return topicMirrorTable.set(f, t.Topic, t)
}
