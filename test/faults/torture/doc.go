// Package torture runs real processes under a seeded schedule of faults, and checks that no acknowledged record is
// lost.
//
// The faults are kills, pauses, clean stops, kills at the n-th system call, full disks, power cuts and network
// partitions. Meanwhile idempotent producers write with acks=all, consumers read, admin clients create and delete
// topics, and an observer polls all nodes. At the end package records checks everything.
//
// A prober writes to and reads from every partition. Whenever it has failed for 15 s, `skiff doctor` must exit with 10
// and name what the fault hit. After the repair doctor must exit with 0.
//
// A step affects at most one quorum node and one broker; only Strand and Blackout briefly affect more. So the cluster
// must make progress, and a stall is a violation too.
//
// A run can add the clients and the checker of package transactions. Its proxy then stands in front of every broker.
//
// A seed repeats the schedule and the workload. It does not repeat the timing of the processes.
//
// A run can follow a script instead of a schedule, with the same clients and checks. The scripts are the outages, which
// last until doctor has named them, and the orders of power cuts that leave only one complete copy.
//
// [RunMistakes] is a second kind of run.
// Its faults are the mistakes of an operator, such as a wrong id, address or clock.
package torture
