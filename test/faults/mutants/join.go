package main

// joining tests the checks that keep a process out of the quorum, or from becoming its leader.
var joining = Suite{
	Name: "join", Package: "./quorum",
	Edits: []Edit{
		unless("quorum/voters_join.go", "%s", "!v.goneLongEnough(ctx, old, address)", "silence"),
		either("quorum/voters_join.go", "%s", "v.peers.uptimeAt(ctx, address) >= joinSilence", "uptime"),
		before("quorum/voters_join.go", `return fmt.Sprintf("node %d was removed`, "any id",
			`v.changeQuorum(ctx, &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: id, Address: "c3:9093"})`),
		before("quorum/peers_address.go", "if who != p.self &&", "no proof", "return nil"),
		before("quorum/peers_registrar.go", "answers, errs := r.peers.fetchStatuses(", "in turn", "for _, address := range round {\nr.peers.fetchStatus(r.ctx, address)\n}"),
		before("quorum/leadership_transfer.go", "slices.Reverse(voters)", "learner", "voters = t.raft.otherServers()"),
		{
			File: "quorum/voters_join.go",
			Old:  "\t\taddress = v.peers.publicAddress(p)\n",
			New:  "\t\taddress = v.peers.publicAddress(p)\n\t\tif mutated(\"address\") {\n\t\t\taddress = \"c4:9093\"\n\t\t}\n",
		},
		{File: "quorum/peers_exclusion.go", Old: "if len(running) == 0 ||", New: `if len(running) == 0 || mutated("copy") ||`},
		{File: "quorum/peers_exclusion.go", Old: "|| r.raft.committed.has(who)", New: `|| r.raft.committed.has(who) || mutated("removed")`},
		{File: "quorum/voters_join.go", Old: "err := j.request(ctx, true)\n", New: "err := j.request(ctx, true)\n\t\tif mutated(\"majority\") {\n\t\t\terr = nil\n\t\t}\n"},
		{File: "quorum/peers_address.go", Old: "h.index > p.machine.index.Load()", New: `h.index > p.machine.index.Load() && !mutated("hints")`},
		{
			File: "quorum/leadership_transfer.go",
			Old:  "\treturn t.awaitCaughtUp(candidates)\n",
			New:  "\tif mutated(\"target\") {\n\t\treturn candidates[0], nil\n\t}\n\treturn t.awaitCaughtUp(candidates)\n",
		},
	},
	Mutants: []Mutant{
		{Name: "a join without silence", Switches: []string{"silence"}, Test: "TestBrieflyEmptyNodeKeepsItsDirectory"},
		{Name: "a join at another address", Switches: []string{"address"}, Test: "TestSecondNodeWithAVotersIDStaysOut"},
		{Name: "no check for a copied directory", Switches: []string{"copy"}, Test: "TestCopyOfARunningNodesDirectoryExits"},
		{Name: "a removed node keeps running", Switches: []string{"removed"}, Test: "TestRemovedNodeStaysOut"},
		{Name: "a rejoin without a majority", Switches: []string{"majority"}, Test: "TestDamagedNodeRejoinsOnceADayAndOnlyWithAMajority"},
		{Name: "no addresses from the log", Switches: []string{"hints"}, Test: "TestAddressesAreReadFromTheUnappliedLog"},
		{Name: "a transfer to an unchecked target", Switches: []string{"target"}, Test: "TestTransferToANodeThatIsBehindDelaysNoWrite"},
		{Name: "a transfer to an unreachable target", Switches: []string{"target"}, Test: "TestTransferToAnUnreachableNodeDelaysNoWrite"},
		{Name: "a transfer to a learner", Switches: []string{"learner"}, Test: "TestTransferToALearnerIsRefused"},
		{Name: "a short wait for any empty node", Switches: []string{"uptime"}, Test: "TestBrieflyEmptyNodeKeepsItsDirectory"},
		{Name: "a removed id joins", Switches: []string{"any id"}, Test: "TestRemovedNodeStaysOut", Fails: "formatted true"},
		{Name: "a registered address needs no proof", Switches: []string{"no proof"}, Test: "TestARegisteredFalseAddressStopsNoNode"},
		{Name: "addresses are tried in turn", Switches: []string{"in turn"}, Test: "TestAllNodesMoveAndEachKnowsOneOther", Fails: "the election took"},
	},
}
