package main

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/partlog"
)

// deleteRecords sends DeleteRecords for a topic from time to time, like Kafka Streams does for its internal topics.
func (s *Sim) deleteRecords(p *proc, topic string) {
	if s.quiet {
		return
	}
	s.agenda.after(s.between(s.opt.Deletes/4, 2*s.opt.Deletes), p, func() {
		if id, leader, _, ok := s.route(topic, s.rnd.IntN(64)); ok {
			s.net.send(p, &leader.proc, func() {
				if h := leader.replicas[id]; h != nil {
					h.deleteRecords()
				}
			})
		}
		s.deleteRecords(p, topic)
	})
}

// deleteRecords moves the log start to any offset up to the high watermark. Most offsets are inside a batch.
func (h *hosted) deleteRecords() {
	s, st := h.b.s, h.solo.State()
	if !st.Leader {
		return
	}
	offset := min(st.High, st.Start+s.rnd.Int64N(st.High-st.Start+1)*5/4)
	if err := h.solo.DeleteRecords(offset); err != nil {
		s.fail(16, "%s cannot delete the records below %d: %v", h, offset, err)
		return
	}
	s.tracef("%s deletes the records below %d", h, offset)
	s.stats.deletions++
	if t := s.check.parts[h.id]; t != nil {
		t.deleted = max(t.deleted, offset)
	}
	h.changed()
}

// maintain sometimes deletes the segments below the log start, and sometimes writes the page cache back. So replicas
// lose different amounts in a power cut.
func (h *hosted) maintain() {
	var err error
	switch s := h.b.s; s.rnd.IntN(4) {
	case 0:
		err = h.log.Flush()
	case 1:
		_, err = h.log.Retain(partlog.RetentionPolicy{Bytes: -1, Age: -time.Second, UpTo: h.solo.State().High},
			s.agenda.time())
	}
	if err != nil {
		h.b.s.fail(17, "%s cannot maintain its log: %v", h, err)
	}
}
