// Package partlog stores the record batches of one partition on disk, like Kafka's UnifiedLog.
//
// Batches are stored in Kafka's wire format (v2), so produce and fetch need no conversion. A log is a directory of
// segment files and a few smaller files: indexes, the leader epoch history, and snapshots of the producers and their
// transactions. The segments are the source of truth, and damaged smaller files are rebuilt from them.
// docs/internals/formats/partition-log.md describes every file.
//
// The package has no notion of roles, the ISR or the high watermark. Package replica handles those, and passes in a
// leader epoch for appends and an upper bound for reads.
//
// # Durability
//
// An appended batch survives a process crash. It survives a power cut only after a flush (I17). As in Kafka, appends do
// not fsync by default, because replication already protects the data.
//
// A log has these offsets:
//
//	start          recovery point     flushed         end
//	  |------------------|---------------|-------------|
//	   trusted at Open    on disk         page cache
//
// After a crash, Open verifies everything from the recovery point on and truncates at the first invalid batch. It
// loads the state below that point from files (resume.go).
//
// A [Journal] can make records above the flushed offset durable; see [Log.DurableOffset].
//
// Batches cover the offsets from start to end without gaps, even after compaction (I16).
//
// A full disk does not fail a log. Appends return ErrNoSpace, and everything that frees space still works (nospace.go).
//
// A consumer's read can return a part of a segment file instead of a copy (region.go). Those bytes never change
// (sent.go). So code that shortens or overwrites a segment must check the file's mark first.
// It must also call Log.leaveJournal.
//
// # Transactions
//
// The leader checks how a transaction begins (verification.go) and how it ends. Every replica derives the open
// transactions and the last stable offset from its batches (transactions.go). A read_committed read also gets the
// aborted transactions (aborts.go), and compaction removes them (compact_rewrite.go).
//
// A mirror appends the batches of another cluster at their own offsets, without their transactions (mirror.go).
//
// # Concurrency
//
// A Log is safe for concurrent use. Readers normally take no lock: they use an immutable list of segments and
// positional reads, so a slow fsync does not delay them. See [Log] for the writers' locks.
//
// # Files
//
// The name of a segment or an index is its base offset in 20 digits, shortened here:
//
//	partition.meta        identity, start offset, recovery point, clean mark    meta.go
//	leader-epochs         the first offset of each leader epoch                 epochs.go
//	cleaned               the progress of compaction                            compact_swap.go
//	cleaning              the end of an unfinished compaction                   compact_swap.go
//	journal-ID-SERIAL     the journal may have records that the segments lack   journal_mark.go
//	complete              the log has every record that was confirmed           complete.go
//	cut                   recovery has cut the log, and it must not be elected  damage.go
//	damaged               an offset that cannot be read                         damage.go
//	000.log               a sealed segment with offsets 0 to 499                segment.go
//	000.index             offset, timestamp -> file position                    index.go
//	000.aborted           its aborted transactions, if it is transactional      aborts.go
//	500.snapshot          the producer state after offset 499                   producers_snapshot.go
//	500.log               the active segment; its index is in memory
//
// A log that never had a record has none of these files (open.go).
//
// # Changing the write path
//
// A log has no background goroutine. The caller runs [Log.Retain] and [Log.Clean], so a test controls when each step
// happens. All file access must go through [vfs.FS]. TestCrashAtEveryWrite cannot cut the power before a write
// that bypasses it.
package partlog
