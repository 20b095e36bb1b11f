package main

import (
	"errors"
	"maps"
	"slices"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/active"
)

// modelledRequest is a request whose response a simple model can predict.
type modelledRequest interface {
	// expect returns the correct response in the current state, and whether the request certainly writes records.
	expect(c *checker) (answer string, writes bool)
	// plan predicts the effect of the request. Call the returned function after the effect: it returns the difference,
	// or "".
	plan(c *checker) func() string
	// answered formats the real response like expect. It returns "" if the model does not check this response.
	answered(out active.Outcome) string
}

// requestState tracks a client's request across its attempts.
type requestState struct {
	applied, notDone bool
	// unsure is set if an attempt got no response. That attempt may still take effect.
	unsure bool
	// kept is set if the response is stored in the metadata. The request must not take effect again.
	kept bool
	// what is the request. If it takes effect, the state at that moment determines its response. Otherwise the response
	// may come from any state since it was sent.
	what modelledRequest
	due  map[string]bool
}

// sent records a client's request. A retry with the same id counts as the same request.
func (c *checker) sent(id fsm.UUID, what modelledRequest) {
	if c.requests[id] != nil {
		return
	}
	fate := &requestState{what: what, due: map[string]bool{}}
	c.requests[id] = fate
	c.open = append(c.open, fate)
	c.look(fate)
}

// tried notes that an attempt at a request may still take effect.
func (c *checker) tried(id fsm.UUID) { c.requests[id].unsure = true }

// again records a retry. The request may take effect from now on, even if earlier attempts did not.
func (c *checker) again(id fsm.UUID) { c.requests[id].notDone = false }

// finished stops tracking responses for a request whose client no longer waits.
func (c *checker) finished(id fsm.UUID) {
	if fate := c.requests[id]; fate != nil {
		c.open = without(c.open, fate)
	}
}

// look adds the model's current response to the allowed ones, unless the request would write records.
func (c *checker) look(fate *requestState) {
	if answer, writes := fate.what.expect(c); !writes {
		fate.due[answer] = true
	}
}

// tookEffect records that a request takes effect. This is a violation if its response was "not done" (I21). Call it
// before the records are applied, and the returned function afterwards.
func (c *checker) tookEffect(b *metadatav1.Batch) (after func()) {
	nothing := func() {}
	id, err := fsm.UUIDFromBytes(b.GetRequestId())
	if err != nil || c.requests[id] == nil {
		return nothing
	}
	fate := c.requests[id]
	switch {
	case fate.notDone:
		c.s.fail(21, "request %s was reported as failed, but took effect", id)
		return nothing
	case fate.kept:
		c.s.fail(21, "request %s took effect twice", id)
		return nothing
	}
	fate.applied = true
	fate.kept = slices.ContainsFunc(b.GetRecords(), func(r *metadatav1.Record) bool { return r.GetRequestAnswered() != nil })
	answer, _ := fate.what.expect(c)
	fate.due[answer] = true
	wrong := fate.what.plan(c)
	return func() {
		if why := wrong(); why != "" {
			c.s.fail(0, "request %s had the wrong effect: %s", id, why)
		}
	}
}

// answeredOp checks that a response was correct in some state between the request and the response (I21).
func (c *checker) answeredOp(n *node, id fsm.UUID, out active.Outcome) {
	fate := c.requests[id]
	if fate == nil || errors.Is(out.Err, errPatience) ||
		active.IsRefused(out.Err, controllerv1.ErrorCode_ERROR_CODE_OUTCOME_UNKNOWN) {
		return
	}
	if out.Err != nil {
		c.notDone(n, id, fate, out.Err)
		return
	}
	answer := fate.what.answered(out)
	if answer == "" || fate.due[answer] {
		return
	}
	c.s.fail(21, "%s responded to %T with %q, but the model allows only %q",
		n.name, fate.what, answer, slices.Sorted(maps.Keys(fate.due)))
}

// notDone checks a response that says the request had no effect.
func (c *checker) notDone(n *node, id fsm.UUID, fate *requestState, err error) {
	if fate.unsure {
		return
	}
	if fate.applied {
		c.s.fail(21, "%s reported that request %s failed, but it took effect: %v", n.name, id, err)
	}
	fate.notDone = true
}
