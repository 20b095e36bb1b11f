// Package torture runs real processes under a seeded schedule of faults, and checks that no acknowledged record is
// lost.
//
// The faults are kills, pauses, clean stops, kills at the n-th system call, full disks, power cuts and network
// partitions. Meanwhile idempotent producers write with acks=all, consumers read, admin clients create and delete
// topics, and an observer polls all nodes. At the end package records checks everything.
//
// A step affects at most one quorum node and one broker; only Strand and Blackout briefly affect more. So the cluster
// must make progress, and a stall is a violation too.
//
// A run can start at the previous level of skiff.version, and raise it under load. Its log entries and snapshots must
// then decode with the schema of the level at which they were written.
//
// A seed repeats the schedule and the workload. It does not repeat the timing of the processes.
//
// [RunMistakes] is a second kind of run. Its faults are the mistakes of an operator, such as a wrong id, address or clock.
//
// [RunOutage] is a third. It holds one fault that stops a client, and checks what `skiff doctor` says about it.
package torture
