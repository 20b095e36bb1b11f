// Package quorum runs one quorum node. It connects Raft to its store (package raftstore), its peers (transport), the
// state machine (fsm) and the controller (active), and serves them over gRPC (rpc).
//
// # Life of a node
//
// A [Node] with an empty directory serves only the calls needed for init and restore. Package identity then records its
// cluster, and the node starts a member: Raft and everything built on it. Later starts create the member directly.
//
// # Files
//
// member.go creates the parts and connects them. Each part owns its state, and lists what it uses. The name
// of a file begins with its subject:
//
//	node, config           the Node, its settings and Raft's; service and server are its gRPC side
//	raft_node              Raft with its store and transport; who the members and the leader are
//	proposer, statemachine entries into the log and out of it
//	election_*             the election timeout; fast failover after a kill
//	leadership*            starting and stopping the controller; leadership transfer
//	peers*                 addresses of the members: finding, registering, changing, proving; exit of a removed node
//	voters*                adding, replacing and removing voters; auto-join
//	snapshot_*             when Raft snapshots are taken; their download; the settings of package archive
//	rollback*              detecting that all disks went back in time; for one disk, see transport/lostentries.go
//	restore_*, recovery_*  this node's side of a restore and a recovery
//	successor              a restore or a recovery has replaced this quorum
//	disk_*                 a full disk, a hung disk, a deleted data directory
//	broker_*               health reports of brokers; the dialer for controller/broker_probe.go
//	status, metrics*       Status, /readyz and Prometheus
//
// history, featurelevel, kafkaport and tls connect the features of those names. Decisions about brokers, topics and
// partitions are not here, but in package controller.
//
// # Concurrency
//
// member.run starts the background goroutines, and docs/internals/goroutines.md lists them. Images are immutable.
// Only Raft's FSM goroutine stores the pointer to the current one, and any goroutine may load it. No mutex is held
// across a wait, a disk sync or a network call.
//
// # Exit codes
//
//	78  do not restart: wrong cluster or volume, missing store, gap in the log, replaced by a restore
//	70  restart: failed write, leader with a hung disk or frozen image (I3), log that conflicts with a snapshot
package quorum
