package recordbatch

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// franz-go's decoders stand in for the clients.
func TestAMarkerIsKafkasControlBatch(t *testing.T) {
	for typ, commit := range []bool{false, true} {
		b := Marker{ProducerID: 7, ProducerEpoch: 2, CoordinatorEpoch: 9, Commit: commit}.Batch(1234)
		var batch kmsg.RecordBatch
		var record kmsg.Record
		var key kmsg.ControlRecordKey
		var value kmsg.EndTxnMarker
		if err := errors.Join(batch.ReadFrom(b), record.ReadFrom(batch.Records),
			key.ReadFrom(record.Key), value.ReadFrom(record.Value)); err != nil {
			t.Fatal(err)
		}
		if len(b) != 78 || batch.Attributes != 0x30 || batch.FirstSequence != -1 ||
			batch.NumRecords != 1 || batch.ProducerID != 7 || batch.ProducerEpoch != 2 ||
			batch.MaxTimestamp != 1234 || key.Version != 0 || int(key.Type) != typ ||
			value.Version != 0 || value.CoordinatorEpoch != 9 {
			t.Errorf("%d bytes: %+v, %+v, %+v", len(b), batch, key, value)
		}
		if _, err := Validate(b, Limits{FromCoordinator: true}); !errors.Is(err, ErrInvalidRecord) {
			t.Errorf("got %v, want a valid checksum and a refused control batch", err)
		}
	}
}

func TestOnlyACoordinatorOmitsTheSequence(t *testing.T) {
	for _, attributes := range []int16{0, AttrTransactional} {
		b, err := Build([]Record{{}},
			BuildOptions{Producer: &Producer{ID: 7, BaseSequence: NoSequence}, Attributes: attributes})
		if err != nil {
			t.Fatal(err)
		}
		for _, coordinator := range []bool{false, true} {
			if _, err := Validate(b, Limits{FromCoordinator: coordinator}); (err == nil) != (coordinator && attributes != 0) {
				t.Errorf("attributes %#x, from a coordinator %t: %v", attributes, coordinator, err)
			}
		}
	}
}

// A marker must keep its meaning when it is encoded again, and when it gets a delete horizon.
func FuzzParseMarker(f *testing.F) {
	good := Marker{ProducerID: 7, ProducerEpoch: 2, CoordinatorEpoch: 9, Commit: true}.Batch(1234)
	otherType := slices.Clone(good)
	otherType[len(good)-9] = 2
	for _, seed := range [][]byte{good, good[:len(good)-1], otherType, decode(good).EmptyBatch()} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := ParseMarker(b)
		if slices.Equal(b, good) && err != nil || slices.Equal(b, otherType) && err == nil {
			t.Fatalf("got %+v, %v", m, err)
		}
		if err != nil {
			return
		}
		marked, err := Filter(m.Batch(1234), MarkerBytes, 1<<40, func(Record) bool { return true })
		again, parseErr := ParseMarker(marked)
		if errors.Join(err, parseErr) != nil || again != m || decode(marked).Attributes&AttrDeleteHorizon == 0 {
			t.Fatalf("%+v became %+v: %v, %v", m, again, err, parseErr)
		}
	})
}
