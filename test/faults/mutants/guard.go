package main

// leaveOutEquation disables individual checks of the guard (I2).
var leaveOutEquation = Edit{
	File: "fsm/apply.go",
	Old:  "\t\tif eq.got == nil || *eq.got != eq.want {\n",
	New:  "\t\tif (eq.got == nil || *eq.got != eq.want) && !mutated(eq.check) {\n",
}

// bothEpochs names the two checks of the controller epoch. Each covers for the other, so a mutant must disable both.
var bothEpochs = []string{"controller_epoch", "controller_epoch of the claim"}

// guard tests the guard through the controller's step function, with up to four entries in flight.
var guard = Suite{
	Name: "guard", Package: "./quorum/active",
	Edits: append([]Edit{leaveOutEquation}, activeEdits...),
	Mutants: []Mutant{
		{Name: "a renewal behind another claim", Switches: []string{"a renewal ignores intervening entries"}, Test: "TestARenewalThatLandsBehindAnotherClaimIsANewClaim"},
		{Name: "no check of the epoch", Switches: bothEpochs, Test: "TestLateProposalBeforeTheNewClaimIsDroppedByItsEpoch"},
		{Name: "no check of the claim", Switches: []string{"claim_offset"}, Test: "TestClaimOffsetAloneFencesAnOlderClaimOfTheSameTerm"},
		{Name: "no check of the first offset", Switches: []string{"first_metadata_offset"}, Test: "TestFirstOffsetAloneFencesWhatWasDecidedOnALostEntry"},
	},
}

// realRaft tests the guard on nodes with real Raft.
var realRaft = Suite{
	Name: "raft", Package: "./quorum",
	Edits: []Edit{leaveOutEquation},
	Mutants: []Mutant{
		{Name: "no check of the epoch", Switches: bothEpochs, Test: "TestLeadershipLostAndWonAtOnce"},
		{Name: "no check of the claim", Switches: []string{"claim_offset"}, Test: "TestSecondEntryOfALostClaimIsDropped"},
		{Name: "no check of the first offset", Switches: []string{"first_metadata_offset"}, Test: "TestEntryAfterALostOneIsDropped"},
	},
}

// store tests the atomic vote.
var store = Suite{
	Name: "store", Package: "./quorum/raftstore",
	Edits: []Edit{
		{
			File: "quorum/raftstore/vote.go",
			Old:  "\tv.held, v.holding = term, true\n",
			New: "\tv.held, v.holding = term, true\n\tif mutated(\"vote\") {\n\t\t_, candidate, _ := v.read()\n" +
				"\t\t_ = v.store(voteKey, append(binary.BigEndian.AppendUint64(nil, term), candidate...))\n\t}\n",
		},
	},
	Mutants: []Mutant{
		{Name: "a vote in two writes", Switches: []string{"vote"}, Test: "TestVoteIsAtomic"},
	},
}

// node tests fast failover.
var node = Suite{
	Name: "node", Package: "./quorum",
	Edits: []Edit{
		{
			File: "quorum/election_fastfailover.go",
			Old:  "(s.unchanged(o) || s.refused(o))",
			New:  "(s.unchanged(o) || s.refused(o) && !mutated(\"refusal\"))",
		},
	},
	Mutants: []Mutant{
		{Name: "a refused vote is no reason to suspect", Switches: []string{"refusal"}, Test: "TestSecondTakesOverWhenTheFirstIsBehindAndQuicker"},
	},
}
