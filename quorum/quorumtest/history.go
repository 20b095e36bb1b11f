package quorumtest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/controller"
)

// History records what followers and callers received, and checks that it is consistent:
//
//   - Each stream has no gaps, applies cleanly, and its controller epoch never decreases (I6).
//   - All streams have the same entry, epoch and digest at each metadata offset (I1, I21). This catches an entry that
//     was sent but never committed.
//   - A successful request is in the log at the returned offset, and a failed one is absent (I4). A request with an
//     unknown outcome may be either.
//
// It is safe for concurrent use.
type History struct {
	mu sync.Mutex // guards the following
	// entries is keyed by the entry's first metadata offset.
	entries map[int64]seenEntry
	// digests is keyed by the image's next metadata offset.
	digests map[int64]seenDigest
	// decisions is keyed by request id.
	decisions map[fsm.UUID]decision
	answers   []answer
	streams   []*Stream
	faults    []error
	// base is the next offset of the oldest snapshot received. Earlier entries are not checked.
	base int64
}

// seenEntry is an entry as it was first received.
type seenEntry struct {
	by       string
	epoch    int64
	envelope []byte
	next     int64
}

type seenDigest struct {
	by     string
	digest fsm.Digest
}

// decision holds the last metadata offset of a request's batch.
type decision struct{ last int64 }

// answer is the response that a caller received.
type answer struct {
	request fsm.UUID
	offset  int64
	err     error
}

// NewHistory returns an empty History.
func NewHistory() *History {
	return &History{
		entries: make(map[int64]seenEntry), digests: make(map[int64]seenDigest),
		decisions: make(map[fsm.UUID]decision), base: -1,
	}
}

// Stream records what one follower receives from one node, across reconnects.
type Stream struct {
	name    string
	history *History
	image   *fsm.Image // after the last entry or snapshot; nil before the first; guarded by history.mu
	entries int        // guarded by history.mu
}

// Stream adds a stream.
func (h *History) Stream(name string) *Stream {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := &Stream{name: name, history: h}
	h.streams = append(h.streams, s)
	return s
}

// Position returns where the follower resumes. The lineage is zero before the first snapshot.
func (s *Stream) Position() (fsm.LineageID, int64) {
	s.history.mu.Lock()
	defer s.history.mu.Unlock()
	if s.image == nil {
		return fsm.LineageID{}, 0
	}
	return s.image.Lineage().ID, s.image.NextOffset()
}

// Snapshot records a received snapshot.
func (s *Stream) Snapshot(img *fsm.Image) {
	h := s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.image != nil && img.NextOffset() < s.image.NextOffset() {
		h.fault("I6: %s received a snapshot that ends at %d after reaching %d",
			s.name, img.AppliedOffset(), s.image.AppliedOffset())
	}
	if s.image != nil && img.ControllerEpoch() < s.image.ControllerEpoch() {
		h.fault("I6: %s received a snapshot of controller epoch %d after epoch %d",
			s.name, img.ControllerEpoch(), s.image.ControllerEpoch())
	}
	s.image = img
	if h.base < 0 || img.NextOffset() < h.base {
		h.base = img.NextOffset()
	}
	h.compareDigest(s.name, img)
}

// Entry records a received entry.
func (s *Stream) Entry(e *controllerv1.EntryApplied) {
	h := s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	first := e.GetFirstMetadataOffset()
	if s.image == nil || first != s.image.NextOffset() {
		h.fault("I6: %s received the entry at %d out of order", s.name, first)
		return
	}
	if e.GetControllerEpoch() < s.image.ControllerEpoch() {
		h.fault("I6: %s received controller epoch %d at %d after epoch %d",
			s.name, e.GetControllerEpoch(), first, s.image.ControllerEpoch())
	}
	envelope, err := fsm.DecodeEnvelope(e.GetEnvelope())
	if err != nil {
		h.fault("%s received an entry at %d that does not decode: %w", s.name, first, err)
		return
	}
	res := fsm.Follow(s.image, fsm.Entry{Envelope: envelope, ControllerEpoch: e.GetControllerEpoch(), FirstOffset: first})
	if res.Outcome != fsm.Applied || res.Alarm != nil {
		h.fault("I3: %s received an entry at %d that it cannot fold: %s %v %v %v",
			s.name, first, res.Outcome, res.Mismatch, res.Err, res.Alarm)
		return
	}
	s.image = res.Image
	s.entries++
	h.compareEntry(s.name, e, res.Image.NextOffset())
	h.compareDigest(s.name, res.Image)
	h.recordBatches(envelope, first)
}

// Beat records a received keepalive.
func (s *Stream) Beat(b *controllerv1.Beat) {
	h := s.history
	h.mu.Lock()
	defer h.mu.Unlock()
	if s.image != nil && !b.GetBehind() && b.GetControllerEpoch() < s.image.ControllerEpoch() {
		h.fault("I6: %s received controller epoch %d after epoch %d",
			s.name, b.GetControllerEpoch(), s.image.ControllerEpoch())
	}
}

// Answered records the response to a request. err is nil or a *controller.Refusal. Request ids must be unique.
func (h *History) Answered(request fsm.UUID, metadataOffset int64, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.answers = append(h.answers, answer{request, metadataOffset, err})
}

// Check returns all violations. final is the image that the nodes converged on.
func (h *History) Check(final *fsm.Image) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	faults := slices.Clone(h.faults)
	faults = append(faults, h.checkChain(final)...)
	for _, a := range h.answers {
		if err := h.checkAnswer(a); err != nil {
			faults = append(faults, err)
		}
	}
	return errors.Join(faults...)
}

// Counts returns how much was recorded, so that a test can rule out an empty check.
func (h *History) Counts() (entries, done, notDone, unknown int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, a := range h.answers {
		switch code := codeOf(a.err); {
		case a.err == nil:
			done++
		case code == controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:
			unknown++
		default:
			notDone++
		}
	}
	return len(h.entries), done, notDone, unknown
}

// checkChain checks that the received entries form exactly one chain from base to final.
func (h *History) checkChain(final *fsm.Image) []error {
	var faults []error
	at, steps := h.base, 0
	for at < final.NextOffset() {
		e, ok := h.entries[at]
		if !ok {
			return append(faults,
				fmt.Errorf("no stream received the entry at %d; the nodes agree up to %d", at, final.AppliedOffset()))
		}
		at, steps = e.next, steps+1
	}
	if at != final.NextOffset() || steps != len(h.entries) {
		faults = append(faults, fmt.Errorf("I21: %d entries were received up to %d, and %d of them lead to the final offset %d",
			len(h.entries), at-1, steps, final.AppliedOffset()))
	}
	if d, ok := h.digests[final.NextOffset()]; ok && d.digest != final.Digest() {
		faults = append(faults, fmt.Errorf("I1: digest %s after %d on stream %s, but the nodes agree on %s",
			d.digest, final.AppliedOffset(), d.by, final.Digest()))
	}
	return faults
}

func (h *History) checkAnswer(a answer) error {
	at, in := h.decisions[a.request]
	switch {
	case a.err == nil && !in:
		return fmt.Errorf("I4: request %s succeeded at %d but is not in the history", a.request, a.offset)
	case a.err == nil && at.last != a.offset:
		return fmt.Errorf("I4: request %s succeeded at %d but is recorded at %d", a.request, a.offset, at.last)
	case a.err != nil && in && codeOf(a.err) != controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN:
		return fmt.Errorf("I4: request %s failed (%w) but is recorded at %d", a.request, a.err, at.last)
	}
	return nil
}

func codeOf(err error) controllerv1.ErrorCode {
	var refusal *controller.Refusal
	if errors.As(err, &refusal) {
		return refusal.Code
	}
	return controllerv1.ErrorCode_ERROR_CODE_UNSPECIFIED
}

func (h *History) fault(format string, args ...any) {
	const faultsMax = 20 // later violations usually follow from the first
	if len(h.faults) < faultsMax {
		h.faults = append(h.faults, fmt.Errorf(format, args...))
	}
}

func (h *History) compareEntry(by string, e *controllerv1.EntryApplied, next int64) {
	first := e.GetFirstMetadataOffset()
	known, ok := h.entries[first]
	if !ok {
		h.entries[first] = seenEntry{by: by, epoch: e.GetControllerEpoch(), envelope: bytes.Clone(e.GetEnvelope()), next: next}
		return
	}
	if known.epoch != e.GetControllerEpoch() || !bytes.Equal(known.envelope, e.GetEnvelope()) {
		h.fault("I21: two entries at %d: %s received epoch %d, %s received epoch %d",
			first, known.by, known.epoch, by, e.GetControllerEpoch())
	}
}

func (h *History) compareDigest(by string, img *fsm.Image) {
	known, ok := h.digests[img.NextOffset()]
	if !ok {
		h.digests[img.NextOffset()] = seenDigest{by: by, digest: img.Digest()}
		return
	}
	if known.digest != img.Digest() {
		h.fault("I1: after %d the digest is %s on %s and %s on %s",
			img.AppliedOffset(), known.digest, known.by, img.Digest(), by)
	}
}

// recordBatches stores the last offset of each batch under its request id.
func (h *History) recordBatches(envelope *metadatav1.Envelope, first int64) {
	at := first
	for _, b := range envelope.GetBatches() {
		at += int64(len(b.GetRecords()))
		id, err := fsm.UUIDFromBytes(b.GetRequestId())
		if err != nil || id.IsZero() {
			continue // decided by the controller itself
		}
		if known, ok := h.decisions[id]; ok && known.last != at-1 {
			h.fault("I4: request %s took effect twice, at %d and at %d", id, known.last, at-1)
		}
		h.decisions[id] = decision{last: at - 1}
	}
}
