package main

import "time"

// flushSoon runs a flush that the partition has queued, as the committer of brokerd/replica does. One flush in fifty is
// slow, so that power cuts and elections happen between an append and its flush.
func (h *hosted) flushSoon() {
	if h.flushing || !h.solo.FlushQueued() {
		return
	}
	b, s := h.b, h.b.s
	took := s.between(time.Millisecond/2, 20*time.Millisecond)
	if s.rnd.IntN(50) == 0 {
		took = s.between(100*time.Millisecond, time.Second)
	}
	h.flushing = true
	s.agenda.after(took, &b.proc, func() {
		if b.replicas[h.id] != h {
			return
		}
		h.flushing = false
		h.solo.Flush()
		s.tracef("%s is flushed up to %d", h, h.log.FlushedOffset())
		h.changed()
		if f := b.fetchers[h.solo.State().LeaderID]; f != nil && f.set[h.id] != nil {
			f.interrupt() // its last request left this partition out
		}
	})
}
