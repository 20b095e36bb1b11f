package main

import "time"

const (
	markerFile = "brokerd/partlog/transactions.go"
	// anomaly is in the output of a test only if the checker of package transactions has failed it.
	anomaly = "breaks with an anomaly"
)

// earlyMarkers starts a second job for the markers together with the write of the Prepare record. The machine ignores
// the result of that job. Its Prepare offset lies between those of the last transaction and of this one.
var earlyMarkers = []Edit{
	before("brokerd/txn/state/log.go", "st.updatedMs = s.now.UnixMilli()\n\te.busy = true", "early markers",
		"if st.phase.prepared() {\ns.sendMarkers(&entry{summary: st.summary, activity: &activity{transaction: st.transaction, offset: e.offset + 1}})\n}"),
	before("brokerd/txn/state/jobs.go", "var e *entry", "early markers",
		"if job, ok := j.(*MarkersJob); ok && job.TransactionalID == \"\" {\nreturn s.effects()\n}"),
}

// transactions removes the rules that keep a transaction whole. Only the checker may notice that, from what clients see.
var transactions = Suite{
	Name: "transactions", Package: "./test/faults/transactions", Args: []string{"-seeds", "6"}, Timeout: 10 * time.Minute,
	Edits: append([]Edit{
		unless("brokerd/txn/state/waiter.go", "&& %s:", "s.cfg.Late(w.producer.id, w.producer.epoch, w.call.Connection)", "late request"),
		unless("brokerd/group/state/transaction.go", "&& %s {", "s.Late(req.ProducerID, req.ProducerEpoch, c.Connection)", "late offsets"),
		unless(markerFile, "&& %s {", "from.PrepareOffset <= last.prepareOffset", "late marker"),
		unless("brokerd/partlog/verification.go", "|| %s ||", "v.entry != ps.verifying[h.ProducerID]", "verification entry"),
		before("brokerd/partlog/transactions.go", "u := l.undecided.Load()\n\tfirst := u.oldestOpen", "last stable offset", "return high"),
		before(markerFile, "return AppendInfo{BaseOffset: offset, LastOffset: offset,", "repeated marker", "offset = 0"),
		before("brokerd/txn/state/end.go", "s.answerAfter(e, st)\n", "retry", "s.reply(e.pop().call, s.success(req, st.current()))\nreturn"),
		unless("brokerd/partlog/compact.go", ", %s ||", "c.p.KeepTombstones", "kept marker"),
	}, earlyMarkers...),
	Mutants: []Mutant{
		underFault("stop", "late request", "a late request of TV1 is executed"),
		underFault("stop", "late offsets", "a late TxnOffsetCommit of TV1 is executed"),
		underFault("stop", "late marker", "a marker has no Prepare offset"),
		underFault("stop", "verification entry", "a marker does not cancel a verification"),
		underFault("stop", "last stable offset", "the last stable offset is the high watermark"),
		underFault("starve", "early markers", "markers are sent before Prepare is replicated"),
		underFault("starve", "repeated marker", "a repeated marker succeeds before the original is replicated"),
		underFault("kill", "kept marker", "a marker is compacted while a replica is away"),
		{Name: "a retry of TV1 succeeds without a write", Switches: []string{"retry"}, Test: "TestADeposedCoordinatorConfirmsNoLaterTransaction", Fails: anomaly},
	},
}

// underFault returns a mutant that the random workload must find, with late requests and one kind of fault.
func underFault(fault, name, description string) Mutant {
	return Mutant{
		Name: description, Switches: []string{name}, Test: "TestTransactionsHaveNoAnomalyInVirtualTime",
		Env: []string{"SKIFF_TEST_FAULT=" + fault}, Fails: anomaly,
	}
}
