package main

// mirrorGroups tests the rules for the offsets that a mirror copies (I38).
var mirrorGroups = Suite{
	Name: "mirror-groups", Package: "./brokerd/group/state",
	Edits: []Edit{
		{File: copyFile, Old: "o.LeaderEpoch = -1", New: `if !mutated("epoch") { o.LeaderEpoch = -1 }`},
		unless(copyFile, "if %s {", "o.Offset > from.High", "limit"),
		either(copyFile, "case %s:", "o.copied", "commit"),
		unless(copyFile, "inUse || %s {", "g.changing(from.Partition)", "pending"),
	},
	Mutants: []Mutant{
		{Name: "a copied offset keeps the source's leader epoch", Switches: []string{"epoch"}, Test: "TestStories"},
		{Name: "a copied offset exceeds the high watermark", Switches: []string{"limit"}, Test: "TestStories"},
		{Name: "a copy replaces a commit", Switches: []string{"commit"}, Test: "TestStories"},
		{Name: "a copy replaces a commit that is pending or in flight", Switches: []string{"pending"}, Test: "TestStories"},
	},
}

const copyFile = "brokerd/group/state/copy.go"

// mirrorSync tests `skiff mirror sync`.
var mirrorSync = Suite{
	Name: "mirror-sync", Package: "./cmd/app/cli",
	Edits: []Edit{unless("cmd/app/migrate/access.go", "if %s {", "IsFence(acl)", "fence")},
	Mutants: []Mutant{
		{Name: "a fence is copied", Switches: []string{"fence"}, Test: "TestMirrorSyncLeavesOutFences"},
	},
}
