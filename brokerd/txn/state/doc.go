// Package state implements Kafka's transaction coordinator (KIP-98, KIP-360, KIP-890) as a deterministic state machine.
//
// [Transactions] holds the transactional ids of one partition of __transaction_state. One goroutine of package shard
// feeds it requests, the current time and the results of writes and jobs, and carries out the returned effects. The
// package has no clock, lock or I/O of its own. It does not check rights, and it does not send markers.
//
// # States
//
//	Empty or Complete ---add a partition---> Ongoing ---EndTxn, timeout, InitProducerId---> Prepare
//	             ^                                                                             |
//	             +-------------------------all markers are replicated--------------------------+
//
// Each record holds the whole status of an id, and memory changes only when the record is committed. The
// Prepare record decides a transaction (I26). Complete only saves the next coordinator from sending the markers again.
// So it is written after a short delay, and not at all if the next transaction begins first
// (docs/internals/design/coordinators.md#two-writes).
//
// An id has at most one write or job in flight. Calls wait for it in order, for at most a second. Their producer id,
// epoch and connection are checked after the wait.
//
// # Protocol versions
//
// In the classic protocol (TV1) a producer keeps its epoch from one transaction to the next. With transaction.version 2
// (TV2) every EndTxn raises it. The version of each request selects the rules, so one transaction can mix both.
//
// A TV1 client that retries a request does so on a new connection. So a request on an older connection than the
// latest one is a late copy, and it is not executed (I28, docs/internals/design/coordinators.md#late-requests).
package state
