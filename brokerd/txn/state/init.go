package state

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

func (s *Transactions) receiveInit(c *machine.Call, req *kmsg.InitProducerIDRequest) {
	id, from := idOf(req), producer{req.ProducerID, req.ProducerEpoch}
	switch {
	case id == "", len(id) > idLengthMax, from != noProducer && (from.id < 0 || from.epoch < 0):
		s.refuse(c, kerr.InvalidRequest)
		return
	case req.TransactionTimeoutMillis <= 0, int64(req.TransactionTimeoutMillis) > s.cfg.Limits.TimeoutMax.Milliseconds():
		s.refuse(c, kerr.InvalidTransactionTimeout)
		return
	}
	if s.entries[id] == nil {
		if !s.cfg.Budget.Allows(IDs, idBytes(id)) || !s.cfg.Budget.Allows(Work, activityBytes+busyBytes) {
			s.refuse(c, kerr.CoordinatorNotAvailable)
			return
		}
		s.create(id)
	}
	s.enqueue(waiter{call: c, producer: from})
}

// serveInit gives a producer its epoch. The sender's old epoch becomes the retry epoch. A new producer has none, so
// the records that are written for it fence its predecessor for good (I28).
func (s *Transactions) serveInit(e *entry, req *kmsg.InitProducerIDRequest) {
	st, w := e.status(), &e.waiting[0]
	switch {
	case st.isRetry(w.producer):
		// The epoch stays. The write stores the timeout, and fails on a coordinator that has been replaced.
	case st.phase != dead && w.producer != noProducer && w.producer != st.current():
		s.refuse(e.pop().call, kerr.ProducerFenced)
		return
	case st.phase == ongoing:
		if s.raise(e, &st, w.producer) {
			s.write(e, st.decided(prepareAbort))
		}
		return
	case st.phase == dead || st.epoch == lastEpoch:
		id, ok := s.takeProducerID(e)
		if !ok {
			return
		}
		st.setCurrent(producer{id, 0})
	default:
		st.epoch++
	}
	st.setRetry(w.producer)
	st.phase, st.timeoutMs, st.startMs = empty, req.TransactionTimeoutMillis, -1
	s.answerAfter(e, st)
}
