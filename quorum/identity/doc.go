// Package identity records which node, cluster and lineage a data directory belongs to.
//
// A directory gets a random id at its first start. It joins a cluster once, through the two-phase commit that package
// bootstrap runs for `skiff quorum init` and `skiff snapshot restore`:
//
//	step            writes                                   after a crash
//	AcceptSnapshot  staged-<plan id> (restore only)          the file is verified again
//	Prepare         plan                                     another plan may replace it
//	Commit          plan (marked), then raft/, then meta     Open completes the commit
//
// From then on the meta file never changes. Open refuses a configuration that contradicts it, with exit code 78.
// docs/internals/formats/quorum-meta.md describes the files.
package identity
