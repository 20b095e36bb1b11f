package active

import (
	"errors"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/controller"
)

// check compares the responses with the log.
func (s *sim) check() {
	first := s.nodes[0]
	for _, n := range s.nodes[1:] {
		if n.img.Digest() != first.img.Digest() || n.img.NextOffset() != first.img.NextOffset() {
			s.t.Errorf("I1: nodes 0 and %d differ", n.id)
		}
	}
	if first.core.phase != Open {
		s.t.Errorf("the leader of a healthy quorum has no open claim: %s", first.core.phase)
	}
	offsets := s.offsets()
	for _, o := range s.ops {
		s.checkOp(o, offsets)
	}
}

// offsets folds the log once more, and notes where each key was set.
func (s *sim) offsets() map[string]int64 {
	offsets := map[string]int64{}
	img := genesis(s.t)
	for _, e := range s.log {
		res := fsm.Apply(img, fsm.Entry{Envelope: e.env, ControllerEpoch: img.EpochBase() + int64(e.term)})
		if res.Outcome != fsm.Applied {
			continue
		}
		at := res.FirstOffset
		for _, b := range e.env.GetBatches() {
			for _, r := range b.GetRecords() {
				if key := r.GetConfig().GetKey(); key != "" {
					if was, twice := offsets[key]; twice {
						s.t.Errorf("%s was set at %d and at %d", key, was, at)
					}
					offsets[key] = at
				}
				at++
			}
		}
		img = res.Image
	}
	return offsets
}

func (s *sim) checkOp(o *simOp, offsets map[string]int64) {
	if o.out == nil {
		s.t.Errorf("%s was never answered in a healthy quorum", o.op.kind)
		return
	}
	there := 0
	for _, key := range o.keys {
		if _, ok := offsets[key]; ok {
			there++
		}
	}
	var r *controller.Refusal
	switch {
	case o.out.Err == nil:
		if there != len(o.keys) {
			s.t.Errorf("%v: success was answered, and %d of %d keys are in the log", o.keys, there, len(o.keys))
		} else if there > 0 && o.out.MetadataOffset != offsets[o.keys[len(o.keys)-1]] {
			s.t.Errorf("%v: answered with offset %d, in the log at %d",
				o.keys, o.out.MetadataOffset, offsets[o.keys[len(o.keys)-1]])
		}
	case !errors.As(o.out.Err, &r):
		s.t.Errorf("%v: %v is no refusal", o.keys, o.out.Err)
	case r.Code == unknown:
	case there > 0:
		s.t.Errorf("%v: answered %v, and it is in the log", o.keys, o.out.Err)
	}
}
