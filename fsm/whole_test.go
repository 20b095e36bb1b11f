package fsm

import (
	"bytes"
	"testing"

	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// An envelope does the job of Kafka's metadata transactions (KIP-868). If any of its batches fails, none takes effect,
// either on a quorum node or on a broker (I2, I3).
func TestAnEntryTakesEffectWholeOrNotAtAll(t *testing.T) {
	const batches = 4
	for bad := -1; bad < batches; bad++ {
		w := newWorld(t)
		w.claim(101, 1)
		w.addBroker(1)
		var list []*metadatav1.Batch
		for i := range batches {
			records := []record{topicRecord("t"+string(rune('a'+i)), uuid(20+i)), partitionRecord(uuid(20+i), 0, []int32{1})}
			if i == bad {
				records = append(records, topicRecord("again", uuid(20+i))) // I10
			}
			list = append(list, w.batch(records...)...)
		}
		before, snapshot := w.img, written(t, w.img)
		e := Entry{Envelope: w.envelope(list...), ControllerEpoch: w.img.ControllerEpoch(), FirstOffset: w.img.NextOffset()}
		for name, apply := range map[string]func(*Image, Entry) Result{"quorum node": Apply, "broker": Follow} {
			r := apply(before, e)
			switch {
			case bad < 0 && (r.Outcome != Applied || r.Image.NumTopics() != batches || len(r.Delta.Topics) != batches):
				t.Errorf("%s: %v %v, %d topics", name, r.Outcome, r.Err, r.Image.NumTopics())
			case bad >= 0 && (r.Outcome != Broken || r.Image != before || r.Delta != nil):
				t.Errorf("%s: batch %d does not fold: %v, image changed %t", name, bad, r.Outcome, r.Image != before)
			}
		}
		if !bytes.Equal(written(t, before), snapshot) {
			t.Errorf("batch %d: the image that was there before has changed", bad)
		}
		if dropped := e; bad < 0 {
			epoch := w.img.ControllerEpoch() + 1
			dropped.Envelope.ControllerEpoch = &epoch
			if r := Apply(before, dropped); r.Outcome != Dropped || r.Image != before || r.Delta != nil {
				t.Errorf("an entry of another claim: %v", r.Outcome)
			}
		}
	}
}

// written returns the snapshot of an image.
func written(t *testing.T, img *Image) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := WriteSnapshot(img, &b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
