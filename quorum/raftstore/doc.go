// Package raftstore keeps Raft's state on disk: the log, the term, the vote and the snapshots.
//
// [Create] writes a new store. A running node uses [Store] and [Snapshots], which wrap the stores of hashicorp/raft and
// add three guarantees:
//
//   - A vote is written atomically.
//   - No write follows a failed write.
//   - A snapshot is verified before Raft may compact the log behind it.
//
// Tools use [ReadLog] and [ReadDisk], which never write to the directory. docs/internals/formats/raft-store.md describes the files.
package raftstore
