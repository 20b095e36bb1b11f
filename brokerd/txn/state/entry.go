package state

import (
	"time"

	"github.com/skiffmq/skiff/brokerd/shard/machine"
)

// entry is a transactional id. It has 88 bytes, because a broker may hold a million: Flink uses a new id for each
// checkpoint. Everything that an idle id does not need belongs in its activity.
type entry struct {
	id string
	summary
	// older and newer link the entry into Transactions.byAge.
	older, newer *entry
	// activity is nil while the id is idle: without an open transaction, a call, a write or a job.
	*activity
}

// activity is the state of an id that is in use.
type activity struct {
	machine.Timer
	owner *entry
	transaction

	// offset is the offset of the id's last record.
	offset int64
	// markedAt is when the last marker of the prepared transaction was replicated. It is zero until then.
	markedAt time.Time
	// busy is set while a write or a job is in flight.
	busy bool
	// waiting holds the calls that wait for their turn, oldest first. answering holds those that wait for the write.
	waiting, answering []waiter
	// spareID is an unused producer id, or -1.
	spareID int64
	// pausedUntil delays the writes and jobs that have no client, after a failure.
	pausedUntil time.Time
	// expired is set if the id must be deleted.
	expired bool
	// charged is the usage that the budget has recorded.
	charged int
}

// activate makes sure that the entry has an activity. The caller must then call Transactions.settle.
func (e *entry) activate() {
	if e.activity == nil {
		e.activity = &activity{owner: e, spareID: -1}
	}
}

// marked reports whether all markers of the prepared transaction are replicated.
func (e *entry) marked() bool { return e.activity != nil && !e.markedAt.IsZero() }

// status returns what clients see. A transaction is complete when it has its markers, even before the record says so.
func (e *entry) status() status {
	if e.activity == nil {
		return status{summary: e.summary}
	}
	st := status{e.summary, e.transaction}
	if e.marked() {
		return st.completed()
	}
	return st
}

// ready reports whether an active id can serve a call.
func (e *entry) ready() bool { return !e.busy && (!e.phase.prepared() || e.marked()) }

// ageList orders entries by the time of their last record. All ids expire after the same time, so this is also the
// order of expiry, and it needs half the memory of a timer for each.
type ageList struct{ oldest, newest *entry }

// remove removes e if it is in the list.
func (l *ageList) remove(e *entry) {
	if e.older != nil {
		e.older.newer = e.newer
	} else if l.oldest == e {
		l.oldest = e.newer
	}
	if e.newer != nil {
		e.newer.older = e.older
	} else if l.newest == e {
		l.newest = e.older
	}
	e.older, e.newer = nil, nil
}

// touch makes e the newest entry.
func (l *ageList) touch(e *entry) {
	l.remove(e)
	if e.older = l.newest; e.older != nil {
		e.older.newer = e
	} else {
		l.oldest = e
	}
	l.newest = e
}
