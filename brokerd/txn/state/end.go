package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// raisesEpoch reports whether a request is the EndTxn of TV2.
func raisesEpoch(request kmsg.Request) bool {
	req, ok := request.(*kmsg.EndTxnRequest)
	return ok && req.Version >= 5
}

// serveEnd decides a transaction, or confirms the decision to a client that retries.
func (s *Transactions) serveEnd(e *entry, req *kmsg.EndTxnRequest) {
	st, from, tv2 := e.status(), e.waiting[0].producer, raisesEpoch(req)
	prepare, complete := prepareAbort, completeAbort
	if req.Commit {
		prepare, complete = prepareCommit, completeCommit
	}
	if tv2 && st.isRetry(from) && st.phase.completed() {
		if st.phase == complete {
			s.reply(e.pop().call, s.success(req, st.current()))
		} else {
			s.refuse(e.pop().call, kerr.InvalidTxnState)
		}
		return
	}
	if !s.admit(e, &st) {
		return
	}
	switch {
	case !tv2 && st.phase == ongoing:
		s.answerAfter(e, st.decided(prepare))
	case !tv2 && st.phase == complete:
		// On a coordinator that has been replaced, this can be the end of a later transaction. The write fails there.
		s.answerAfter(e, st)
	case tv2 && (st.phase == ongoing || !req.Commit):
		// A TV2 producer can abort without knowing whether a partition was added. The new epoch refuses late additions.
		if st.phase != ongoing {
			st.startMs = s.now.UnixMilli()
		}
		if s.raise(e, &st, from) {
			s.answerAfter(e, st.decided(prepare))
		}
	default:
		s.refuse(e.pop().call, kerr.InvalidTxnState)
	}
}

// raise raises the epoch of a status that is about to be decided, and lets retry ask for the new one. It returns false
// if it must first wait for a new producer id (KAFKA-20090).
func (s *Transactions) raise(e *entry, st *status, retry producer) (ok bool) {
	if st.epoch == lastEpoch {
		if st.nextID, ok = s.takeProducerID(e); !ok {
			return false
		}
	}
	st.epoch++
	st.raised = true
	st.setRetry(retry)
	return true
}
