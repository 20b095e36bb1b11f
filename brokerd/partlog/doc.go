// Package partlog stores the record batches of one partition on disk, like Kafka's UnifiedLog.
//
// Batches are stored in Kafka's wire format (v2), so produce and fetch need no conversion. A log is a directory of
// segment files and a few smaller files: offset and time indexes, the leader epoch history, and snapshots of the
// idempotent producers. The segments are the source of truth, and damaged smaller files are rebuilt from them.
// docs/formats/partition-log.md describes every file.
//
// The package has no notion of roles, the ISR or the high watermark. Package replica handles those, and passes in a
// leader epoch for appends and an upper bound for reads.
//
// # Durability
//
// An appended batch survives a process crash. It survives a power cut only after a flush (I17). As in Kafka, appends do
// not fsync by default, because replication already protects the data (ADR 0008).
//
// A log has these offsets:
//
//	start          recovery point     flushed         end
//	  |------------------|---------------|-------------|
//	   trusted at Open    on disk         page cache
//
// After a crash, Open verifies everything from the recovery point on and truncates at the first invalid batch.
//
// Batches cover the offsets from start to end without gaps, even after compaction (I16).
//
// # Concurrency
//
// A Log is safe for concurrent use. Readers normally take no lock: they use an immutable list of segments and
// positional reads, so a slow fsync does not delay them. See [Log] for the writers' locks.
package partlog
