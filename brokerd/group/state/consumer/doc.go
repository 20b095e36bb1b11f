// Package consumer implements the membership of one KIP-848 consumer group: members, epochs, the target assignment, and
// the reconciliation that moves each member towards it. Package state owns the group's offsets and its writes, and
// calls this package on the shard's goroutine.
//
// # Three epochs
//
// The group epoch grows when members, subscriptions or subscribed topics change. The next heartbeat then computes a
// target assignment, and the target epoch catches up. A member takes the target epoch when it has given up every
// partition outside its target. It gets the target's other partitions as soon as no member owns them.
//
//   - I30: a partition has at most one owner, counting the partitions that are still being revoked.
//   - I31: member epoch <= target epoch <= group epoch.
//
// # Drafts
//
// A [Group] changes for good only in [Group.Apply], which replays a committed record. Requests run on a
// [Draft]. It applies its records to the group at once, so that the next request sees them, and takes them back when it
// is closed. So a draft costs what it changes, whatever the size of the group.
//
// Each record replaces one value, and all indexes are counts. So records can be replayed in any order and with any
// gaps, as compaction leaves them (KAFKA-19862).
//
// Deadlines are kept only in memory. A new coordinator gives each member a full session timeout.
//
// # Classic members
//
// During a rolling upgrade, a group also has members that send JoinGroup, SyncGroup and Heartbeat. classic.go
// translates their requests, and migration.go converts whole groups.
package consumer
