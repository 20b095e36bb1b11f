// Package bootstrap turns empty nodes into a quorum. It is the client side of `skiff quorum init` and `skiff snapshot
// restore`.
//
// Both run a two-phase commit: prepare one plan on all voters, then commit it on all voters. The client keeps no state.
// A repeated command reads the plan back from the nodes and resumes. A committed plan is never replaced.
package bootstrap
