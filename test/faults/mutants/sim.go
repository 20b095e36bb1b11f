package main

import (
	"slices"
	"time"
)

// simulated runs up to 300 seeds for each mutant. Move one that needs more than about 50 to rare.go.
var simulated = Suite{
	Name: "sim", Package: "./test/sim", Args: []string{"-sim.seeds=300"}, Timeout: 10 * time.Minute,
	Edits:   slices.Concat(leaderEdits, controllerEdits, activeEdits, moveEdits, configEdits, directoryEdits),
	Mutants: seedsNotice(simulatedGuard, simulatedLeaders, simulatedController, simulatedActive, simulatedMoves, simulatedConfigs, simulatedDirectories),
}

// simulatedQuick holds the mutants that the first few seeds find.
var simulatedQuick = Suite{
	Name: "sim-quick", Package: "./test/sim", Args: []string{"-sim.seeds=6"}, Timeout: 2 * time.Minute,
	Edits: slices.Concat(leaderEdits, controllerEdits, activeEdits, moveEdits, configEdits, directoryEdits),
	Mutants: seedsNotice([]string{
		"high watermark without enough in sync", "another claim does not end ours", "unfenced before it has caught up", "an expired broker may lead",
	}),
}

// seedsNotice returns one mutant for each switch.
func seedsNotice(lists ...[]string) []Mutant {
	var all []Mutant
	for _, list := range lists {
		for _, name := range list {
			m := Mutant{Name: name, Switches: []string{name}, Test: "TestSeedsHold"}
			if together[name] != nil {
				m.Switches = together[name]
			}
			if name == "mass disconnects are not detected" {
				m.Test = "TestAHerdIsLeftToItsSessions"
			}
			all = append(all, m)
		}
	}
	return all
}

// together lists redundant checks, which a mutant must disable together.
var together = map[string][]string{
	"controller_epoch": bothEpochs,
	"a joiner may be another incarnation than the leader saw": {"joiner of another incarnation", "joiner of another incarnation at the controller"},
}

var simulatedGuard = []string{"claim_offset", "first_metadata_offset", "controller_epoch"}

const (
	roleFile = "brokerd/replica/role.go"
	partFile = "brokerd/replica/partition.go"
	readFile = "brokerd/replica/read.go"
)

// leaderEdits disable checks of partition replication.
var leaderEdits = []Edit{
	leaveOutEquation,
	unless(roleFile, "if %s {", "p.brokerEpoch > f.brokerEpoch", "fetch of an earlier incarnation"),
	{
		File: "brokerd/replica/isr.go",
		Old:  "if p.end < l.high || p.end < l.epochStart || !l.eligible(id, v) {",
		New: "if p.end < l.high && !mutated(\"joiner below the high watermark\") ||\n" +
			"\t\tp.end < l.epochStart && !mutated(\"joiner below the start of the leader epoch\") || !l.eligible(id, v) {",
	},
	{
		File: "brokerd/replica/isr.go",
		Old:  "return active && (seen == noEpoch || seen == registered)",
		New:  "return active && (seen == noEpoch || seen == registered || mutated(\"joiner of another incarnation\"))",
	},
	{
		File: "brokerd/replica/isr.go",
		Old:  "if s.phase == isrPendingExpand {",
		New: "if s.phase == isrPendingExpand && !mutated(\"a joiner does not count before it has joined\") ||\n" +
			"\t\ts.phase == isrPendingShrink && mutated(\"a leaver does not count until it has left\") {",
	},
	unless("brokerd/replica/watermark.go", "if %s {", "l.underMinISR(v)", "high watermark without enough in sync"),
	unless(partFile, "if p.leader == nil || %s {", "leaderEpoch != p.leaderEpoch || partitionEpoch < p.partitionEpoch", "a stale response to an ISR proposal is applied"),
	unless(partFile, "return %s", "r.LeaderEpoch < p.leaderEpoch || r.PartitionEpoch < p.partitionEpoch", "stale metadata changes the role"),
	unless(readFile, "if %s {", "epoch < f.LastFetchedEpoch || end < f.Offset", "diverging logs are not detected"),
	{File: readFile, Old: "return nil, p.leader.high, nil", New: "if mutated(\"consumers read to the end\") {\n\t\t\treturn nil, end, nil\n\t\t}\n\t\treturn nil, p.leader.high, nil"},
}

var simulatedLeaders = []string{
	"fetch of an earlier incarnation",
	"joiner below the high watermark",
	"joiner below the start of the leader epoch",
	"a joiner does not count before it has joined",
	"a leaver does not count until it has left",
	"high watermark without enough in sync",
	"stale metadata changes the role",
	"diverging logs are not detected",
	"consumers read to the end",
}

const proposalFile = "quorum/controller/alterpartition.go"

// controllerEdits disable checks in the controller's decisions.
var controllerEdits = []Edit{
	{
		File: proposalFile,
		Old:  "*controllerv1.Error {\n\tswitch {\n\tcase item.GetLeaderEpoch() > was.LeaderEpoch:",
		New: "*controllerv1.Error {\n\tif mutated(\"epochs of a proposal\") {\n\t\twas.LeaderEpoch, was.PartitionEpoch = item.GetLeaderEpoch(), item.GetPartitionEpoch()\n\t}\n" +
			"\tswitch {\n\tcase item.GetLeaderEpoch() > was.LeaderEpoch:",
	},
	unless(proposalFile, "case %s:", "item.GetPartitionEpoch() < was.PartitionEpoch", "partition epoch of a proposal"),
	unless(proposalFile, "case %s:", "b.Fenced", "a fenced broker may join"),
	unless(proposalFile, "case m.GetBrokerEpoch() != -1 && %s:", "m.GetBrokerEpoch() != b.Epoch", "joiner of another incarnation at the controller"),
	{
		File: "quorum/controller/elect.go",
		Old:  "return func(id int32) bool { return !slices.Contains(gone, id) && now(id) }",
		New:  "return func(id int32) bool { return (!slices.Contains(gone, id) || mutated(\"an expired broker may lead\")) && now(id) }",
	},
	{File: "quorum/controller/elect.go", Old: "return ok && b.Active()", New: "return ok && (b.Active() || mutated(\"a fenced broker may lead\"))"},
	either("quorum/controller/heartbeat.go", "return %s", "req.GetMetadataOffset() >= b.Epoch", "unfenced before it has caught up"),
	{
		File: "quorum/controller/liveness.go",
		Old:  "brokerEpoch: b.Epoch, last: now, granted: true,",
		New:  "brokerEpoch: b.Epoch, last: map[bool]time.Time{false: now}[mutated(\"a new claim grants no sessions\")], granted: true,",
	},
	{
		File: "quorum/controller/sessions.go",
		Old:  "ids := env.Liveness.Expired(img, env.Now)\n",
		New:  "ids := env.Liveness.Expired(img, env.Now)\n\tif mutated(\"sessions never end\") {\n\t\tids = nil\n\t}\n",
	},
	{
		File: "quorum/controller/broker_probe.go",
		Old:  "known && result == ProbeRefused",
		New:  "known && (result == ProbeRefused || result == ProbeTimedOut && mutated(\"a probe timeout counts as a dead broker\"))",
	},
	either("quorum/controller/broker_probe.go", "if %s {", "len(w.closings) <= w.disconnectLimit(img)", "mass disconnects are not detected"),
}

var simulatedController = []string{
	"epochs of a proposal",
	"partition epoch of a proposal",
	"a fenced broker may join",
	"a joiner may be another incarnation than the leader saw",
	"an expired broker may lead",
	"a fenced broker may lead",
	"unfenced before it has caught up",
	"a new claim grants no sessions",
	"sessions never end",
	"a probe timeout counts as a dead broker",
	"mass disconnects are not detected",
}

const claimFile = "quorum/active/claim.go"

// activeEdits disable checks of claims and of heartbeat handling.
var activeEdits = []Edit{
	unless(claimFile, "case %s:\n\t\tc.endClaim(now, another)", "c.phase == Open && o.ClaimOffset > c.tip.claimOffset", "another claim does not end ours"),
	{
		File: claimFile,
		Old:  "c.endClaim(now, \"the image was restored from a snapshot\")\n",
		New:  "if !mutated(\"a restored image does not end the claim\") {\n\t\tc.endClaim(now, \"the image was restored from a snapshot\")\n\t}\n",
	},
	{
		File: claimFile,
		Old:  "c.respondUnknown(f, \"the image was replaced by a snapshot\")",
		New:  "if mutated(\"a restored image reports pending entries as failed\") {\n\t\t\tc.resolve(f, false)\n\t\t\tcontinue\n\t\t}\n\t\tc.respondUnknown(f, \"the image was replaced by a snapshot\")",
	},
	{
		File: claimFile,
		Old:  "\tc.inDoubt = append(c.inDoubt, f)\n}",
		New:  "\tc.inDoubt = append(c.inDoubt, f)\n\tif mutated(\"entries of a lost claim are reported as failed\") {\n\t\tc.resolve(f, false)\n\t}\n}",
	},
	{
		File: claimFile,
		Old:  "a.renews != nil && claimOffset == a.renews.image.NextOffset()",
		New:  "a.renews != nil && (claimOffset == a.renews.image.NextOffset() || mutated(\"a renewal ignores intervening entries\"))",
	},
	{File: "quorum/active/decide.go", Old: "case op.internal || op.allowStale:", New: "case op.internal || op.allowStale || mutated(\"a refusal needs no entry\"):"},
	{
		File: "quorum/active/tip.go",
		Old:  "\tif len(t.staged) > 0 {\n\t\tt.waitForPending(d)",
		New:  "\tif len(t.staged) > 0 || len(t.inFlight) > 0 && mutated(\"a refusal waits for the entry in flight\") {\n\t\tt.waitForPending(d)",
	},
	{
		File: "quorum/active/decide.go",
		Old:  "case a.Result.Outcome == fsm.Dropped:\n\t\treturn false, true\n",
		New:  "case a.Result.Outcome == fsm.Dropped:\n\t\treturn mutated(\"a dropped entry is reported as applied\"), true\n",
	},
	{
		File: "quorum/active/step.go",
		Old:  "\tfor _, done := range c.tip.popApplied(i + 1) {",
		New:  "\tif mutated(\"one answer is enough for all in flight\") {\n\t\ti = len(c.tip.inFlight) - 1\n\t}\n\tfor _, done := range c.tip.popApplied(i + 1) {",
	},
	unless("quorum/rpc/heartbeat.go", "case %s:", "s.leaving && !next.present", "a goodbye behind a heartbeat is lost"),
}

var simulatedActive = []string{
	"another claim does not end ours",
	"entries of a lost claim are reported as failed",
	"a refusal needs no entry",
	"a dropped entry is reported as applied",
	"one answer is enough for all in flight",
}
