package main

import "time"

// simulatedCoordinators removes the rules that matter only after a coordinator has moved, or in rare orders of requests.
var simulatedCoordinators = Suite{
	Name: "sim-coordinators", Package: "./test/sim", Args: []string{"-sim.seeds=100"}, Timeout: 10 * time.Minute,
	Edits: []Edit{
		either("brokerd/txn/state/add.go", "if %s && st.phase", "fromBroker", "a deposed coordinator confirms an addition"),
		before("brokerd/txn/state/end.go", "s.answerAfter(e, st)\n", "a deposed coordinator confirms an end",
			"s.reply(e.pop().call, s.success(req, st.current()))\nreturn"),
		unless("brokerd/partlog/transactions.go", "&& %s {", "m.CoordinatorEpoch < last.coordinatorEpoch", "a deposed coordinator writes a marker"),
		unless("brokerd/group/state/transaction.go", "&& %s {", "s.Late(req.ProducerID, req.ProducerEpoch, c.Connection)", "late offsets join the next transaction"),
		either("brokerd/group/state/transaction.go", "(!exists || %s)", "old.position < o.position", "the later marker wins"),
		unless("brokerd/shard/load.go", "if %s {", "h.IsTransactional()", "loaded offsets are never pending"),
	},
	Mutants: transactionsNotice(
		"a deposed coordinator confirms an addition", "a deposed coordinator confirms an end",
		"a deposed coordinator writes a marker", "late offsets join the next transaction", "the later marker wins", "loaded offsets are never pending",
	),
}

// transactionsNotice returns one mutant for each switch.
func transactionsNotice(names ...string) (all []Mutant) {
	for _, name := range names {
		all = append(all, Mutant{Name: name, Switches: []string{name}, Test: "TestTransactionsAndGroupsHold", Fails: " breaks I"})
	}
	return all
}
