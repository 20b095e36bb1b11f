// Package quorum runs one quorum node. It connects Raft to its store (package raftstore), its peers (transport), the
// state machine (fsm) and the controller (active), and serves them over gRPC (rpc).
//
// # Life of a node
//
// A [Node] with an empty directory serves only the calls needed for init and restore. Package identity then records its
// cluster, and the node starts a member: Raft and everything built on it. Later starts create the member directly.
//
// # Concurrency
//
// member.run starts the background goroutines, and docs/internals/goroutines.md lists them. Images are immutable. Only Raft's FSM
// goroutine stores the pointer to the current one, and any goroutine may load it. No mutex is held across a wait, a
// disk sync or a network call.
//
// # Exit codes
//
//	78  do not restart: wrong cluster or volume, missing store, gap in the log, replaced by a restore
//	70  restart: failed write, leader with a hung disk or frozen image (I3), log that conflicts with a snapshot
package quorum
