// Package bootstrap turns empty nodes into a quorum. It is the client side of `skiff quorum init`, `skiff snapshot
// restore` and `skiff quorum recover`. The last one also accepts the survivors of a quorum that has lost its majority.
//
// All run a two-phase commit: prepare one plan on all voters, then commit it on all voters. The client keeps no state.
// A repeated command reads the plan back from the nodes and resumes. A committed plan is never replaced.
package bootstrap
