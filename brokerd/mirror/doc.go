// Package mirror copies topics from another cluster into the partitions that this broker leads, at the same offsets.
//
// The leader fetches as a read_committed consumer, and appends. Replication and elections work as for any partition.
// docs/internals/design/mirroring.md has the reasons. Package source talks to the other cluster, and package committed
// prepares and compares its batches.
//
// A partition goes round these steps. Every error takes it back to the first:
//
//	route.go       the router finds the source's leader, and checks the topic id
//	check.go       that leader's fetcher compares the end of the local log with the source
//	partition.go   it appends each response, and follows the source's log start offset
//
// The other subjects are:
//
//	manager.go, mirror.go   one mirror for each Mirror record, with the goroutines below
//	fetcher.go              one connection and fetch session for each broker of the source
//	topics.go               one broker creates the topics, and copies their partition counts and configs
//	groups.go               each broker copies the offsets of the groups that it coordinates
//	groups_seen.go          it remembers the source's offsets, to notice commits on both sides
//	problem.go, report.go   the health report, the metrics and the log
//
// A partition belongs to one goroutine at a time: the router, or the fetcher that the router has passed it to. Only
// partition.shared is for others.
//
// # Invariants
//
//	I36  A mirrored log has no aborted or undecided record, and no producer id.
//	I37  A partition has one writer at a time: the mirror, or the producers and their coordinators.
//	I38  A copied group offset is at most the high watermark, and never replaces one that was committed here.
//	I39  A partition stops if the source has lost its last records. A mirror never truncates a log.
package mirror
