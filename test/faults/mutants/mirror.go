package main

// mirrorRules removes the rules of a mirrored partition, one at a time.
var mirrorRules = Suite{
	Name: "mirror", Package: "./brokerd/mirror",
	Edits: []Edit{
		{File: "brokerd/mirror/committed/fetched.go", Old: "recordbatch.ClearProducer(batch)",
			New: `if !mutated("producer id") { recordbatch.ClearProducer(batch) }`},
		unless("brokerd/partlog/mirror.go", "|| %s:", "h.ProducerID != -1", "producer id"),
		either("brokerd/mirror/committed/fetched.go", "(h.IsControl() || %s)", "!hidden", "aborted"),
		unless("brokerd/replica/transactions.go", "if %s && !o.Operator", "p.settings.Mirrored", "marker"),
		either("brokerd/replica/transactions.go", "&& %s {", "!p.log.InTransaction(marker.ProducerID)", "no marker"),
		either("brokerd/replica/mirror.go", "err != nil || %s {", "m.p.settings.Mirrored", "late"),
		unless("brokerd/mirror/partition.go", "may && %s {", "now.Sub(p.fetchedAt) > checkedFor", "pause"),
		either("brokerd/mirror/check.go", "case %s ||", "found.Equal > 0", "forget"),
		unless("brokerd/partlog/compact_rewrite.go", "|| %s)", "h.IsMarker() && h.ProducerID < 0", "markers stay"),
	},
	Mutants: []Mutant{
		mirrorNotices("the producer id is kept", "producer id", "breaks I36"),
		mirrorNotices("an aborted batch is kept", "aborted", "breaks I36"),
		mirrorNotices("a marker is written to a mirror", "marker", "breaks I37"),
		mirrorNotices("a transaction gets no marker after a restore", "no marker", "I25"),
		mirrorNotices("a late response is appended after the promotion", "late", "breaks I37"),
		mirrorNotices("there is no check after a pause", "pause", "breaks I39"),
		{
			Name: "a partition resumes once the difference is deleted", Switches: []string{"forget"},
			Test: "TestAStoppedPartitionStaysStoppedWhenTheSourceDeletesTheDifference", Fails: "breaks I39",
		},
		{Name: "compaction keeps mirrored markers", Switches: []string{"markers stay"}, Test: "TestCompactionRemovesMirroredMarkers"},
	},
}

func mirrorNotices(name, switchName, fails string) Mutant {
	return Mutant{
		Name: name, Switches: []string{switchName}, Test: "TestSimulatedMirrorsKeepTheirGuarantees", Fails: fails,
	}
}

// mirrorClusters has the rules that need two clusters.
var mirrorClusters = Suite{
	Name: "mirror-clusters", Package: "./brokerd/brokerdtest",
	Edits: []Edit{
		either("brokerd/replica/upkeep.go", "&& %s {", "!s.Mirrored", "retention"),
		before("brokerd/mirror/source/topics.go", "if entry.Value != nil {", "defaults",
			"if entry.Source != kmsg.ConfigSourceDynamicTopicConfig {\ncontinue\n}"),
	},
	Mutants: []Mutant{
		{Name: "retention runs in a mirror", Switches: []string{"retention"}, Test: "TestRetentionBeginsWithThePromotion"},
		{Name: "a default of the source is not copied", Switches: []string{"defaults"}, Test: "TestRetentionBeginsWithThePromotion"},
	},
}
