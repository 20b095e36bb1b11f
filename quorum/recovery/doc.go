// Package recovery makes the decisions of `skiff quorum recover` and `skiff snapshot restore`. It is pure: package
// bootstrap collects the evidence and executes the result.
//
// It answers three questions:
//
//   - Is the old quorum really gone? See [CheckRecovery] and [CheckRestore].
//   - Which surviving copy of the metadata is the best? See [Choose].
//   - What does that copy keep, and what is lost? See [Report].
//
// The answers rest on one property of Raft: two logs that contain the same [Position] are identical up to it.
package recovery
