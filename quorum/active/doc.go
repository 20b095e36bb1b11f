// Package active runs the active controller. When its node becomes the Raft leader, it commits a claim, decides
// requests in arrival order with the functions of package controller, proposes the resulting batches, and responds once
// they are applied. It corresponds to Kafka's QuorumController (KIP-631).
//
// # Core and Loop
//
// [Core] is a state machine that turns events into effects, like RawNode in etcd's raft. It has no goroutines, locks or
// I/O. Time is an argument of [Core.Step] and randomness comes from [Config.Env], so a simulator can drive it
// deterministically. [Loop] runs a Core on one goroutine and carries out its effects.
//
//	         hint: leading                claim applied
//	idle ---------------------> claiming ---------------> open
//	 ^                           |   ^                     |
//	 |        hint: not leading  |   |  an entry was not   |
//	 +---------------------------+   +---- applied --------+
//
// # Guarantees
//
//   - Decisions start from the image right after the claim, which contains every earlier commit (claim.go).
//   - A decision is folded into the tip before it is proposed. If that fails, it never reaches the log (decide.go).
//   - A response is sent only after everything that it depends on is committed and applied on this node (I4). A
//     response that writes nothing also needs proof of leadership (readindex.go).
//   - If an entry is not applied, the claim ends and the tip is discarded. The guard (I2) drops the claim's entries
//     that reach the log too late, so a deposed controller's decisions never become visible (I21).
//   - A caller whose entry belongs to an ended claim gets a definite result once this node applies a later claim. If a
//     snapshot replaces the image first, the result is OUTCOME_UNKNOWN.
//
// The package does not import Raft. It depends only on the [Log] interface.
package active
