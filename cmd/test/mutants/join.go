package main

// joining tests the checks that keep a process out of the quorum, or from becoming its leader.
var joining = Suite{
	Name: "join", Package: "./quorum",
	Edits: []Edit{
		{File: "quorum/join.go", Old: "silence(p) < joinSilence", New: `silence(p) < joinSilence && !mutated("silence")`},
		{
			File: "quorum/join.go",
			Old:  "\t\taddress = m.publicAddress(p)\n",
			New:  "\t\taddress = m.publicAddress(p)\n\t\tif mutated(\"address\") {\n\t\t\taddress = \"c4:9093\"\n\t\t}\n",
		},
		{File: "quorum/exclusion.go", Old: "if len(running) == 0 ||", New: `if len(running) == 0 || mutated("copy") ||`},
		{File: "quorum/exclusion.go", Old: "|| m.committed.has(who)", New: `|| m.committed.has(who) || mutated("removed")`},
		{File: "quorum/joiner.go", Old: "err := j.request(ctx, true)\n", New: "err := j.request(ctx, true)\n\t\tif mutated(\"majority\") {\n\t\t\terr = nil\n\t\t}\n"},
		{File: "quorum/addresshints.go", Old: "h.index > m.machine.index.Load()", New: `h.index > m.machine.index.Load() && !mutated("hints")`},
		{
			File: "quorum/transfer.go",
			Old:  "\tto, err := m.awaitCaughtUp(candidates)\n",
			New:  "\tif mutated(\"target\") {\n\t\treturn m.transferUnchecked(candidates[0])\n\t}\n\tto, err := m.awaitCaughtUp(candidates)\n",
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
	},
}
