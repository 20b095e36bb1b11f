// Package controller decides how requests and events change the cluster's metadata. It corresponds to the "control
// managers" of Kafka's QuorumController.
//
// Every decision is a pure function of an image, an [Env] and a request. It returns the records to write and the reply
// to send once they are committed. It has no clock, random source, lock, I/O or goroutine of its own, so tests and the
// simulator can replay it exactly. Package active calls it from one goroutine, folds the batches into its tip, and
// proposes them to Raft.
//
// The records state results ("the leader is 2"), never requests ("elect a leader"). If every node ran the decision
// itself, changing the placement or election code would make old and new builds disagree about the same log.
//
// # Where to start
//
// Most files implement the request that they are named after. The exceptions:
//
//   - partition_change.go and elr.go choose the leader, ISR and eligible replicas of one partition.
//   - elect_unclean.go compares logs when no in-sync replica is left, and elect_crashed.go after a crash of all.
//   - heartbeat.go, sessions.go and broker_probe.go decide when to fence a broker; isr_leave.go moves its partitions.
//   - dryrun.go, retries.go and late_request.go wrap every admin request.
//   - restore_*.go recover partitions from the brokers' logs after a restore or an undelete.
//   - mirror.go has the operator's requests for mirrors, and mirror_follow.go the brokers' request for their topics.
//   - balance*.go are the [Balancer]. It decides when to plan and which moves start; package planner computes them.
//     usage.go holds the sizes that it plans with, and remove_brokers.go empties brokers through it.
//
// The scripts in testdata show each decision with its records.
//
// # Guarantees
//
//   - The batches of a decision fold, in order, into the image it was made on. [fsm.Check] passes after each batch.
//   - A user's request is atomic: it fits into one batch, or it is refused with POLICY_VIOLATION.
//   - Fencing, registering or unregistering a broker may need several batches, and a failover may commit only the first
//     ones. Partition changes therefore come first and the broker's record last. Every prefix is valid, and repeating
//     the decision completes it. Unfencing and controlled shutdown start with the broker's record, because the
//     partition changes depend on it.
//   - A decision that changes nothing has no batches.
//   - A request with several items reports errors for each item. The valid items take effect together.
//
// # Soft state
//
// Heartbeats, inventories, disk usage and quota usage change too often to be written to the log. They live in
// [SoftState]. A decision reads that state and returns its changes as [Decision].Update, so a dry run or a failed
// decision leaves no trace.
//
// # Invariants
//
// Decisions maintain I7 (a fenced broker leads nothing), I8 (the ISR is a subset of the replicas and contains the
// leader), I9 (epochs), I10 (topic ids are unique), I19 (stale epochs are refused) and I20 (everything is bounded). For
// I17, a leader comes from the ISR or the ELR. Any other election is unclean and marks the partition as recovering.
//
// # Writing a decision
//
// The image does not change while a decision runs, so it does not show the decision's own records. Code that depends on
// them needs an overlay. activeWithout hides the brokers that are being fenced, and view holds the changed partitions.
//
// The image is the tip, which can be ahead of the committed log. A decision may rely on it anyway: if an earlier entry
// is lost, the guard drops this one too (I2).
//
// Never produce records in the order of a Go map. All nodes would still agree, but a simulator seed would not repeat,
// and a dry run would differ from the real request.
//
// # When a partition has no leader
//
// The partition's state determines what it waits for:
//
//	state                    waits for                                  elected by
//	ISR [], ELR [1 2]        broker 1 or 2, with a complete log         unfence
//	last known ELR [1 2]     their logs, and those of running replicas  ElectLongestLogs (unclean)
//	the same, one replica    that replica                               unfence (unclean)
//	awaiting inventories     the logs of all replicas                   ElectFromInventories
//
// An operator can end the last wait with [ElectAwaiting], and the others with an unclean [ElectLeaders].
package controller
