// Package history stores the entries that a quorum node has applied, for longer than Raft keeps them. It lets `skiff
// history` and `skiff explain` show past metadata and the reason for each change.
//
// A [Log] is a sequence of segment files. Each starts with a base image, followed by consecutive entries. The
// [Recorder] follows the node's feed and is the only writer. Readers see flushed entries and take no lock during I/O.
//
// A [Hole] appears when the node catches up from a snapshot, or when a file is damaged. The [Backfiller] downloads the
// missing entries from other nodes into a [Fill]. They join the log only if they turn the image before the hole into
// the image after it.
//
// The history is not part of the replicated state. A node keeps working if it is damaged or lost.
// docs/internals/formats/history.md describes the files.
package history
