package state

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
	"github.com/skiffmq/skiff/fsm"
)

// Load replays one record. A malformed value blocks its id until a later record replaces it or the id expires.
func (s *Transactions) Load(r machine.Stored) error {
	id, err := decodeKey(r.Key)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	e := s.entries[id]
	if e == nil {
		e = s.create(id)
	}
	st, err := decodeValue(r.Value)
	if err != nil {
		st = noRecord
		st.phase = blocked
		st.setCurrent(e.current()) // helps an operator to find the transaction
		err = fmt.Errorf("%w: transactional id %.200q is blocked: %w", ErrMalformed, id, err)
	}
	if e.activity == nil && !st.phase.open() && st.phase != dead {
		s.setSummary(e, st.summary) // an activity for each idle id would double the peak of memory
		return err
	}
	e.activate()
	s.apply(e, &st, r.Offset)
	s.settle(e)
	return err
}

// Loaded sends the markers of every prepared transaction again, and starts the timers from the stored times.
func (s *Transactions) Loaded(now time.Time, img *fsm.Image) machine.Effects {
	s.now, s.image = now, img
	var blockedIDs []*entry
	for e := s.byAge.oldest; e != nil; e = e.newer {
		// The clock of the previous coordinator may have been ahead.
		e.startMs, e.updatedMs = min(e.startMs, now.UnixMilli()), min(e.updatedMs, now.UnixMilli())
		if e.phase == blocked {
			blockedIDs = append(blockedIDs, e)
		} else if e.activity != nil {
			s.schedule(e)
		}
	}
	for _, e := range blockedIDs {
		e.updatedMs = now.UnixMilli()
		s.byAge.touch(e)
	}
	return s.Tick(now)
}

// apply makes a committed record the status of an active id.
func (s *Transactions) apply(e *entry, st *status, offset int64) {
	if e.expired {
		s.expiring--
	}
	e.transaction, e.offset, e.markedAt, e.expired = st.transaction, offset, time.Time{}, false
	s.setSummary(e, st.summary)
}

func (s *Transactions) setSummary(e *entry, to summary) {
	s.count(e, -1)
	e.summary = to
	s.count(e, +1)
	s.byAge.touch(e)
}

// count adds an entry to the counts of its phase, or removes it.
func (s *Transactions) count(e *entry, change int) {
	if e.phase.open() {
		s.open += change
	}
	if e.phase == blocked && s.cfg.Blocked != nil {
		s.blocked += change
		s.cfg.Blocked(e.id, change)
	}
}

// write requests the record of a new status. The calls in e.answering get their responses when its result is known.
func (s *Transactions) write(e *entry, st status) {
	st.updatedMs = s.now.UnixMilli()
	e.busy = true
	s.out.Writes = append(s.out.Writes, &machine.Write{
		Records: []machine.Record{encode(e.id, &st)},
		Done:    func(*kerr.Error) { s.written(e, &st, s.outcome) },
	})
}

// CompleteWrite applies the result of a write.
func (s *Transactions) CompleteWrite(now time.Time, w *machine.Write, o machine.Outcome) machine.Effects {
	s.now, s.outcome = now, o
	w.Done(o.Refusal)
	return s.effects()
}

// written lets the status follow the log, even if the clients get an error.
func (s *Transactions) written(e *entry, st *status, o machine.Outcome) {
	for _, w := range e.answering {
		switch {
		case o.Refusal == nil:
			s.reply(w.call, s.success(w.call.Request, st.completed().current()))
		case o.Refusal == kerr.MessageTooLarge && w.adds:
			s.refuse(w.call, kerr.TransactionAbortable)
		default:
			s.refuse(w.call, kerr.CoordinatorNotAvailable)
		}
	}
	clear(e.answering)
	e.busy, e.answering = false, e.answering[:0]
	if o.InLog {
		s.apply(e, st, o.Offset)
	} else {
		s.pause(e)
	}
	s.advance(e)
}

// pause reacts to a failed write or job. The waiting calls would repeat it at once, so their clients must retry.
func (s *Transactions) pause(e *entry) {
	e.pausedUntil = s.now.Add(retryPause)
	for len(e.waiting) > 0 {
		s.refuseBusy(e.pop().call)
	}
}
