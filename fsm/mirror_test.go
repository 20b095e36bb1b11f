package fsm

import (
	"fmt"
	"strings"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// parseMirrorRecord parses lines such as those of mirrorLines. It returns nil for other kinds.
func parseMirrorRecord(f fields) record {
	switch f.kind {
	case "mirror":
		return &metadatav1.Record{Kind: &metadatav1.Record_Mirror{Mirror: &metadatav1.Mirror{
			Name: f.text("name", ""), SourceClusterId: f.text("source", "kafka"), Topics: f.text("topics", ".*"),
			ExcludeTopics: f.text("exclude", ""), Groups: f.text("groups", ""), BytesPerSecond: f.int64("rate", 0),
			Paused: f.has("paused"),
		}}}
	case "remove-mirror":
		return &metadatav1.Record{Kind: &metadatav1.Record_RemoveMirror{
			RemoveMirror: &metadatav1.RemoveMirror{Name: f.text("name", "")},
		}}
	case "topic-mirror":
		t := TopicMirror{
			Mirror: f.text("mirror", "old"), Topic: f.text("topic", ""), TopicID: uuid(f.int("id", 0)),
			Promoted: f.has("promoted"),
		}
		if f.has("source-id") {
			t.SourceTopicID = uuid(f.int("source-id", 0))
		}
		return &metadatav1.Record{Kind: &metadatav1.Record_TopicMirror{TopicMirror: t.Record()}}
	}
	return nil
}

// mirrorLines makes two mirrors. Topic copy follows one, and topic moved is promoted from the other.
const mirrorLines = `mirror name=old exclude=tmp.* groups=.* rate=1000; mirror name=site source=skiff paused;
	topic name=copy id=20; topic-mirror topic=copy id=20 source-id=90; partition topic=20 replicas=1;
	topic name=moved id=21; topic-mirror mirror=site topic=moved id=21; partition topic=21 replicas=1;
	topic-mirror mirror=site topic=moved id=21 promoted`

func parseRecords(tb reporter, lines string) (records []record) {
	for line := range strings.SplitSeq(lines, ";") {
		records = append(records, parseRecord(tb, strings.TrimSpace(line)))
	}
	return records
}

func mirrorWorld(t *testing.T) *world {
	w := newWorld(t)
	w.claim(101, 1)
	w.addBroker(1)
	w.addTopic("plain", uuid(10), []int32{1})
	w.fold(parseRecords(t, mirrorLines)...)
	return w
}

// I37: no record gives a partition a second writer.
func TestInvalidMirrorRecordsDoNotFold(t *testing.T) {
	w := mirrorWorld(t)
	const (
		notNew = "is not new"
		fresh  = "topic name=n id=30; partition topic=30 replicas=1; "
		again  = "topic name=moved id=30; partition topic=30 replicas=1; "
	)
	tooMany := "mirror name=last"
	for i := range MaxMirrors - 2 {
		tooMany += fmt.Sprint("; mirror name=m", i)
	}
	for _, c := range [][2]string{
		{"mirror name=../old", "rules of a topic"},
		{"mirror name=old source=other", "has the source kafka"},
		{"mirror name=old rate=-1", "rate"},
		{tooMany, "exceeds the limit"},
		{"remove-mirror name=old", "copy still follows"},
		{"remove-mirror name=none", "does not exist"},
		{"topic-mirror topic=plain id=10", notNew},
		{"config topic=plain key=k value=v; change topic=10 leader=1; topic-mirror topic=plain id=10", notNew},
		{"topic-mirror topic=plain id=10 promoted", notNew},
		{"topic-mirror mirror=site topic=moved id=21", notNew},
		{"topic-mirror mirror=site topic=copy id=20 source-id=90 promoted", notNew},
		{"topic-mirror topic=copy id=21 source-id=90 promoted", notNew},
		{"remove-topic id=21; " + again + "topic-mirror mirror=site topic=moved id=30", notNew},
		{"topic-mirror mirror=old topic=moved id=21", notNew},
		{fresh + "topic-mirror mirror=none topic=n id=30", "does not exist"},
		{fresh + "topic-mirror topic=plain id=30", "does not have the id"},
	} {
		batch := &metadatav1.Batch{Records: parseRecords(t, c[0])}
		_, _, err := FoldBatches(w.img, []*metadatav1.Batch{batch}, w.img.ControllerEpoch())
		if err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: got %v, want an error with %q", c[0], err, c[1])
		}
	}
}

func TestAPromotionOutlivesItsTopicButNotItsMirror(t *testing.T) {
	w := mirrorWorld(t)
	for _, step := range [][2]string{
		{"mirror name=old", "copy follows mirror old; moved promoted from mirror site; "},
		{"remove-topic id=20; remove-topic id=21", "moved promoted from mirror site; "},
		{"topic name=moved id=30; partition topic=30 replicas=1; remove-mirror name=old", "moved promoted from mirror site; "},
		{"remove-mirror name=site", ""},
	} {
		w.fold(parseRecords(t, step[0])...)
		mustBeSound(t, w.img)
		got := ""
		for m := range throughSnapshot(t, w.img).TopicMirrors() {
			got += fmt.Sprintf("%s %s; ", m.Topic, m)
		}
		if got != step[1] || w.img.MirrorOf("moved") != "" {
			t.Errorf("after %s: got %q, want %q", step[0], got, step[1])
		}
	}
}

func TestAnotherMirrorCanCopyAPromotedNameAgain(t *testing.T) {
	w := mirrorWorld(t)
	w.fold(parseRecords(t, "remove-topic id=21")...)
	w.fold(parseRecords(t, "topic name=moved id=30; topic-mirror topic=moved id=30; partition topic=30 replicas=1")...)
	w.fold(parseRecords(t, "remove-mirror name=site")...)
	mustBeSound(t, w.img)
	if got := throughSnapshot(t, w.img).MirrorOf("moved"); got != "old" {
		t.Errorf("the topic follows %q", got)
	}
}

func TestARestorePausesEveryMirror(t *testing.T) {
	w := mirrorWorld(t)
	want, _ := w.img.Mirror("old")
	want.Paused = true
	w.restore(2)
	mustBeSound(t, w.img)
	img := throughSnapshot(t, w.img)
	if got, _ := img.Mirror("old"); got != want || img.MirrorOf("copy") != "old" || img.IsMirrored("moved") {
		t.Errorf("got\n%s", Describe(img))
	}
}

func TestRepairDropsAMirroredTopicWithItsRecord(t *testing.T) {
	broken := *mirrorWorld(t).img
	built := newImageBuilder()
	for topic := range broken.Topics() {
		built.beginTopic(topic.id, topic.name) // without partitions
	}
	empty := built.image(broken.guard, sum{})
	broken.topics, broken.names, broken.index = empty.topics, empty.names, empty.index
	img, err := Repair(&broken, RepairDropTopics)
	if err != nil {
		t.Fatal(err)
	}
	if moved, _ := img.TopicMirror("moved"); img.IsMirrored("copy") || !moved.Promoted {
		t.Errorf("got\n%s", Describe(img))
	}
}
