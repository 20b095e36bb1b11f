package fsm

import "testing"

// The oldest response is evicted at the limit (I20). A second response to the same request is rejected.
func TestTheLastAnswersAreKept(t *testing.T) {
	w := newWorld(t)
	w.claim(101, 1)
	for n := range maxStoredResponses + 3 {
		w.fold(answeredRecord(n + 1))
	}
	kept := 0
	for a := range w.img.StoredResponses() {
		kept++
		if a.Offset < 2+3 {
			t.Errorf("the answer at %d is kept", a.Offset)
		}
	}
	const kind = "controller.v1.CreateTopicsRequest"
	if _, ok := w.img.StoredResponse(uuid(3), kind); ok || kept != maxStoredResponses {
		t.Errorf("%d answers, of the third request %t", kept, ok)
	}
	if a, ok := w.img.StoredResponse(uuid(4), kind); !ok || a.Offset != 5 {
		t.Errorf("the fourth: %v", a)
	}
	if _, ok := w.img.StoredResponse(uuid(4), "controller.v1.DeleteTopicsRequest"); ok {
		t.Error("another kind of request has the answer")
	}
	if err := Check(w.img); err != nil {
		t.Error(err)
	}
	if again := throughSnapshot(t, w.img); again.Digest() != w.img.Digest() {
		t.Error("a snapshot loses answers")
	}
}
