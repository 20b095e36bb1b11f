// Package transactions checks that a cluster keeps the promises of Kafka's transactions (I25 to I29).
//
// A [Workload] runs clients of both protocol versions, TV1 and TV2, and records a [History]:
//
//   - Writers put unique values into a plain and a compacted topic, add offsets, and commit or abort at random.
//   - Readers follow both topics with read_committed.
//   - Copiers share a consumer group, and copy the plain topic exactly once.
//   - At the end everything is read again, with each replica as the leader in turn.
//
// [Check] finds the anomalies in that history. A [Proxy] delivers requests during a later transaction.
//
// The package uses only the Kafka protocol. Its tests run it on a cluster in virtual time and on Apache Kafka, and
// package torture runs it on real processes.
//
// An anomaly must never be the fault of a client, so the clients follow three rules. They commit only after all writes
// were acknowledged. They count a failed commit as unknown, whatever the error. After any error they continue only with
// a new producer epoch, because TV1 cannot tell a request that was given up from one of the next transaction.
package transactions
