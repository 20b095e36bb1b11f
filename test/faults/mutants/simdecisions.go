package main

const (
	moveFile     = "quorum/controller/reassign.go"
	completeFile = "quorum/controller/reassign.go"
	changeFile   = "quorum/controller/partition_change.go"
	eligibleFile = "quorum/controller/elr.go"
	configFile   = "quorum/controller/configs.go"
)

// moveEdits disable checks of reassignments.
var moveEdits = []Edit{
	unless(completeFile, "if %s {\n\t\treturn\n\t}\n\tc.isr, c.replicas", "len(isr) == 0 || !containsAll(isr, required)", "a move waits for its new replicas"),
	unless(completeFile, "if %s {\n\t\trequired = replicas", "len(c.adding) < len(c.removing)", "fewer replicas wait for all that stay"),
	{
		File: moveFile,
		Old:  "c.isr, c.replicas = without(c.was.ISR, c.was.Adding...), without(c.was.Replicas, c.was.Adding...)",
		New: "c.isr, c.replicas = without(c.was.ISR, c.was.Adding...), without(c.was.Replicas, c.was.Adding...)\n" +
			"\tif mutated(\"a cancelled move goes back\") {\n\t\tc.isr, c.replicas = without(c.was.ISR, c.was.Removing...), without(c.was.Replicas, c.was.Removing...)\n\t}",
	},
	either(moveFile, "case %s:", "c.election == electUnclean", "a move is cancelled uncleanly where that is allowed"),
	unless(moveFile, "case %s:", "len(staying) < len(complete) && !c.enough(staying)", "a cancel leaves enough complete replicas"),
	unless(completeFile, "if %s {", "len(isr) < min(c.minISR, len(replicas))", "a move leaves enough complete replicas"),
	{
		File: moveFile,
		Old:  "adding := without(target, without(c.was.Replicas, c.was.Adding...)...)",
		New: "adding := without(target, without(c.was.Replicas, c.was.Adding...)...)\n" +
			"\tif mutated(\"a replaced reassignment waits for replicas that are being added\") {\n\t\tadding = without(target, c.was.Replicas...)\n\t}",
	},
	unless(moveFile, "m.keepFactor && %s {", "len(target) != have", "the replication factor is kept when asked for"),
	unless(changeFile, "now.Leader != c.was.Leader || %s {", "c.dropsReplicas(now)", "a new leader epoch when replicas leave"),
	unless(partFile, "if %s {\n\t\tp.leader.commit(r", "newer", "a leader hears of new replicas"),
	unless("quorum/controller/retries.go", "img.StoredResponse(env.RequestID, kind); %s {", "ok", "a retry is not decided again"),
}

var simulatedMoves = []string{
	"a move waits for its new replicas",
	"fewer replicas wait for all that stay",
	"a cancelled move goes back",
	"a replaced reassignment waits for replicas that are being added",
	"the replication factor is kept when asked for",
	"a new leader epoch when replicas leave",
	"a leader hears of new replicas",
}

// configEdits disable checks of configs, and their effect on elections.
var configEdits = []Edit{
	unless(configFile, "if err := topicconfig.SchemaOf(resource).Validate(key, value); %s {", "err != nil", "bad values are refused"),
	unless(configFile, "now[topicconfig.MinInSyncReplicas]; %s {", "had && !has", "the cluster keeps its min ISR while leaders depend on it"),
	unless(configFile, "if %s {\n\t\t\tc.records", "key == topicconfig.MinInSyncReplicas", "changing min ISR clears the ELR"),
	unless(eligibleFile, "!slices.Contains(c.isr, id) && %s {", "!c.lost.affects(id)", "a restart without a clean stop ends eligibility"),
	unless(eligibleFile, "c.was.AwaitingInventory || %s {", "c.enough(c.isr)", "eligibility ends with a large ISR"),
	{
		File: "quorum/controller/elect.go",
		Old:  "if ok && topicconfig.UncleanLeaderElection(img, e.Defaults.Topics, t.Name()) {",
		New:  "if ok && (topicconfig.UncleanLeaderElection(img, e.Defaults.Topics, t.Name()) || mutated(\"unclean elections only where they are allowed\")) {",
	},
	{
		File: partFile,
		Old:  "\tp.setSettings(s)\n\tp.mu.Unlock()\n\tp.recheckHighWatermark()",
		New:  "\tif !mutated(\"a leader hears of new configs\") {\n\t\tp.setSettings(s)\n\t}\n\tp.mu.Unlock()\n\tp.recheckHighWatermark()",
	},
}

var simulatedConfigs = []string{
	"bad values are refused",
	"the cluster keeps its min ISR while leaders depend on it",
	"eligibility ends with a large ISR",
	"unclean elections only where they are allowed",
}

const directoryFile = "quorum/controller/directories.go"

// directoryEdits disable checks of failed log directories.
var directoryEdits = []Edit{
	unless(eligibleFile, "if %s {\n\t\tc.mayLead", "len(was.Directories) > 0", "a replica in a failed directory may not lead"),
	unless(proposalFile, "case %s:", "!b.Online(was.DirectoryOf(b.ID))", "a replica in a failed directory may not join"),
	unless(directoryFile, "!ok || %s ||", "!(len(failed) == len(b.Directories) || slices.Contains(failed, p.DirectoryOf(b.ID)))", "a failed directory takes no other along"),
	either(directoryFile, "if %s {\n\t\treturn nil\n\t}\n\tvar records", "len(failed) == 0", "a failed directory takes its partitions along"),
	unless("quorum/controller/directories_assign.go", "if %s {\n\t\tc.isr", "!online || a.isRecreated(was, directory)", "a replica that is found in a failed directory leaves"),
}

var simulatedDirectories = []string{
	"a replica in a failed directory may not lead",
	"a failed directory takes no other along",
	"a failed directory takes its partitions along",
	"a replica that is found in a failed directory leaves",
}
