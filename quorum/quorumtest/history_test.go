package quorumtest

import (
	"strings"
	"testing"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// fixture is a valid history for tests to corrupt: a snapshot, a claim and three registrations.
type fixture struct {
	base    *fsm.Image
	entries []*controllerv1.EntryApplied
	final   *fsm.Image
}

func newFixture(t *testing.T) *fixture {
	base, err := fsm.Genesis(&metadatav1.LineageStarted{
		ClusterId: fsm.UUID{1}.String(), NextMetadataOffset: 1,
		Lineage: fsm.LineageID{Number: 1, UUID: fsm.UUID{2}}.Proto(),
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &fixture{base: base, final: base}
	s.add(t, 5, &metadatav1.Envelope{Batches: []*metadatav1.Batch{{
		RequestId: fsm.UUID{9}.Bytes(),
		Records: []*metadatav1.Record{{Kind: &metadatav1.Record_ControllerClaimed{ControllerClaimed: &metadatav1.ControllerClaimed{
			NodeId: 101, DirectoryId: fsm.UUID{3}.Bytes(), IncarnationId: fsm.UUID{4}.Bytes(), Nonce: fsm.UUID{9}.Bytes(),
		}}}},
	}}})
	for broker := range int32(3) {
		s.add(t, 5, s.registration(broker))
	}
	return s
}

// registration returns a valid next entry.
func (s *fixture) registration(broker int32) *metadatav1.Envelope {
	epoch, claim, next := s.final.ControllerEpoch(), s.final.ClaimOffset(), s.final.NextOffset()
	return &metadatav1.Envelope{
		ControllerEpoch: &epoch, ClaimOffset: &claim, FirstMetadataOffset: &next,
		Batches: []*metadatav1.Batch{{
			RequestId: request(broker).Bytes(),
			Records: []*metadatav1.Record{{Kind: &metadatav1.Record_RegisterBroker{RegisterBroker: &metadatav1.RegisterBroker{
				BrokerId: broker, BrokerEpoch: next, IncarnationId: fsm.UUID{1, byte(broker)}.Bytes(), Fenced: true,
				Listeners:   []*metadatav1.Listener{{Name: "PLAINTEXT", Host: "b", Port: 9092}},
				Directories: [][]byte{{15: byte(broker) + 1}},
			}}}},
		}},
	}
}

func request(broker int32) fsm.UUID { return fsm.UUID{7, byte(broker)} }

// encoded completes an envelope.
func (s *fixture) encoded(t *testing.T, e *metadatav1.Envelope) []byte {
	t.Helper()
	e.Format, e.ClusterId, e.Lineage = fsm.EnvelopeFormat, s.base.ClusterID(), s.base.Lineage().ID.Proto()
	data, err := fsm.EncodeEnvelope(e)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// add applies an entry and appends it.
func (s *fixture) add(t *testing.T, epoch int64, e *metadatav1.Envelope) {
	t.Helper()
	told := &controllerv1.EntryApplied{FirstMetadataOffset: s.final.NextOffset(), ControllerEpoch: epoch, Envelope: s.encoded(t, e)}
	res := fsm.Follow(s.final, fsm.Entry{Envelope: e, ControllerEpoch: epoch, FirstOffset: told.FirstMetadataOffset})
	if res.Outcome != fsm.Applied {
		t.Fatalf("%s: %v %v", res.Outcome, res.Mismatch, res.Err)
	}
	s.entries, s.final = append(s.entries, told), res.Image
}

// deliver delivers the entries to a new stream.
func (s *fixture) deliver(h *History, name string, entries ...*controllerv1.EntryApplied) *Stream {
	stream := h.Stream(name)
	stream.Snapshot(s.base)
	for _, e := range entries {
		stream.Entry(e)
	}
	return stream
}

func refused(code controllerv1.ErrorCode) error {
	return &controller.Refusal{Code: code, Message: "no"}
}

const notDone, unknown = controllerv1.ErrorCode_ERROR_CODE_NOT_CONTROLLER, controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN

var corruptions = map[string]struct {
	// corrupt corrupts a history that two streams have received in full.
	corrupt func(t *testing.T, s *fixture, h *History)
	want    string // empty if nothing is wrong
}{
	"nothing": {func(*testing.T, *fixture, *History) {}, ""},
	"accurate responses": {func(_ *testing.T, _ *fixture, h *History) {
		h.Answered(request(0), 2, nil)
		h.Answered(request(1), 0, refused(unknown))
		h.Answered(request(5), 0, refused(unknown))
		h.Answered(request(6), 0, refused(notDone))
	}, ""},
	"done, and lost": {func(_ *testing.T, _ *fixture, h *History) { h.Answered(request(5), 5, nil) }, "succeeded at 5 but is not"},
	"done elsewhere": {func(_ *testing.T, _ *fixture, h *History) {
		h.Answered(request(1), 2, nil)
	}, "succeeded at 2 but is recorded at 3"},
	"failed but applied": {func(_ *testing.T, _ *fixture, h *History) {
		h.Answered(request(1), 0, refused(notDone))
	}, ") but is recorded at"},
	"another entry in its place": {func(t *testing.T, s *fixture, h *History) {
		other := newFixture(t)
		other.entries, other.final = other.entries[:1], imageAfter(t, other, 1)
		other.add(t, 5, other.registration(7))
		s.deliver(h, "c", s.entries[0], other.entries[1])
	}, "two entries at 2"},
	"the same entry under another epoch": {func(_ *testing.T, s *fixture, h *History) {
		under6 := &controllerv1.EntryApplied{FirstMetadataOffset: 2, ControllerEpoch: 6, Envelope: s.entries[1].Envelope}
		s.deliver(h, "c", s.entries[0], under6)
	}, "cannot fold"},
	"an entry that never was committed": {func(t *testing.T, s *fixture, h *History) {
		final := s.final
		s.add(t, 5, s.registration(7))
		s.deliver(h, "c", s.entries...)
		s.final = final
	}, "lead to the final offset"},
	"a gap":          {func(_ *testing.T, s *fixture, h *History) { s.deliver(h, "c", s.entries[0], s.entries[2]) }, "out of order"},
	"an entry twice": {func(_ *testing.T, s *fixture, h *History) { s.deliver(h, "c", s.entries[0], s.entries[0]) }, "out of order"},
	"an epoch that falls": {func(_ *testing.T, s *fixture, h *History) {
		fallen := &controllerv1.EntryApplied{FirstMetadataOffset: 2, ControllerEpoch: 4, Envelope: s.entries[1].Envelope}
		s.deliver(h, "c", s.entries[0], fallen)
	}, "epoch 4 at 2 after epoch 5"},
	"an epoch that falls in a beat": {func(_ *testing.T, s *fixture, h *History) {
		s.deliver(h, "c", s.entries...).Beat(&controllerv1.Beat{NextMetadataOffset: 5, ControllerEpoch: 4})
	}, "epoch 4 after epoch 5"},
	"a snapshot of the past": {func(_ *testing.T, s *fixture, h *History) {
		s.deliver(h, "c", s.entries...).Snapshot(s.base)
	}, "received a snapshot that ends at 0"},
	"a snapshot with another content": {func(t *testing.T, s *fixture, h *History) {
		other := newFixture(t)
		other.entries, other.final = other.entries[:3], imageAfter(t, other, 3)
		other.add(t, 5, other.registration(7))
		h.Stream("c").Snapshot(other.final)
	}, "the digest is"},
	"a last entry that no stream received": {func(t *testing.T, s *fixture, _ *History) {
		s.add(t, 5, s.registration(7))
	}, "no stream received the entry at 5"},
}

// A valid history passes, and every kind of corruption is detected.
func TestHistoryDetectsCorruption(t *testing.T) {
	for name, c := range corruptions {
		t.Run(name, func(t *testing.T) {
			s, h := newFixture(t), NewHistory()
			s.deliver(h, "a", s.entries...)
			s.deliver(h, "b", s.entries...)
			c.corrupt(t, s, h)
			err := h.Check(s.final)
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%v; want %q", err, c.want)
			}
		})
	}
}

// imageAfter is the image after the first n entries.
func imageAfter(t *testing.T, s *fixture, n int) *fsm.Image {
	t.Helper()
	img := s.base
	for _, e := range s.entries[:n] {
		envelope, err := fsm.DecodeEnvelope(e.Envelope)
		if err != nil {
			t.Fatal(err)
		}
		img = fsm.Follow(img,
			fsm.Entry{Envelope: envelope, ControllerEpoch: e.ControllerEpoch, FirstOffset: e.FirstMetadataOffset}).Image
	}
	return img
}
