package fsm

import (
	"slices"
	"strings"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

func parseMark(f fields) record {
	m := Mark{
		MarkKey: MarkKey{Kind: metadatav1.MarkKind(f.int32("kind", 0)), Broker: f.int32("broker", 0), Partition: f.int32("n", 0)},
		TimeMs:  f.int64("time", 1000), KeepCertificate: f.has("keep-certificate"), ByOperator: f.has("by-operator"),
	}
	if f.has("id") {
		m.ID = uuid(f.int("id", 0))
	}
	return m.Record()
}

func TestMarksAreSetReplacedAndDeleted(t *testing.T) {
	w := newWorld(t)
	w.claim(101, 1)
	for _, line := range []string{
		"kind=3 broker=1", "kind=1 broker=300", "kind=1 broker=2",
		"kind=1 broker=4", "kind=1 broker=4 time=7", "kind=1 broker=2 time=0",
	} {
		w.fold(parseRecord(t, "mark "+line))
		mustBeSound(t, w.img)
	}
	want := []Mark{{
		MarkKey: MarkKey{Kind: MarkRemoving, Broker: 4}, TimeMs: 7,
	}, {MarkKey: MarkKey{Kind: MarkRemoving, Broker: 300}, TimeMs: 1000}}
	if got := slices.Collect(throughSnapshot(t, w.img).Marks(MarkRemoving)); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if w.img.Removing(1) || w.img.Removing(2) || !w.img.Removing(4) || len(slices.Collect(w.img.Marks(MarkMoved))) > 0 {
		t.Errorf("wrong marks:\n%+v", slices.Collect(sortedValues(w.img.marks)))
	}
	for line, want := range map[string]string{
		"kind=1 broker=2 time=0": "there is no mark", "kind=6": "unknown", "kind=5": "id",
		"kind=1 broker=-1": "negative", "kind=2": "id", "kind=1 id=3": "has no id",
	} {
		batch := &metadatav1.Batch{Records: []record{parseRecord(t, "mark "+line)}}
		_, _, err := FoldBatches(w.img, []*metadatav1.Batch{batch}, w.img.ControllerEpoch())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", line, err, want)
		}
	}
}
