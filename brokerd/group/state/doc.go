// Package state implements Kafka's consumer groups as a deterministic state machine: committed offsets, and the members
// and rebalances of the classic protocol (KIP-62, KIP-345, KIP-394). Package consumer has the members of a KIP-848
// group, and the files consumer_*.go connect it.
//
// [Groups] holds the groups of one partition of __consumer_offsets. One goroutine of package shard feeds it requests,
// the current time and write results, and carries out the returned effects. The package has no clock, lock or I/O of
// its own.
//
// # Persistent state
//
// The log stores committed offsets, and the members and assignments of each group's last generation. Offsets change in
// memory only when a committed record is replayed, either during loading or after a write. Responses therefore never
// expose uncommitted data, and a failed write needs no rollback (docs/internals/design/coordinators.md#shards).
//
// Rebalances in progress and heartbeat times are kept only in memory. A new coordinator restores the last generation
// from the log and gives each member a full session timeout.
//
// Offsets that are committed in a transaction stay pending until its marker is in the log (I29).
// An offset that a mirror has copied from another cluster never replaces one that was committed here (I38).
//
// # States of a classic group
//
//	Empty ------join-----> PreparingRebalance ----all joined, or timeout----> CompletingRebalance
//	  ^                       |    ^                                               |
//	  +----no members left----+    |                                  the assignment is committed
//	                               |                                               v
//	                               +-----a member joins, leaves or times out---- Stable
//
// A group without members or records is dropped. Kafka calls that state Dead.
//
// # Messages
//
// Requests and responses are kmsg types, each for a single group. Separate types would only duplicate them.
package state
