// Package shard runs a coordinator on the partitions of an internal topic. The coordinator supplies a
// [machine.Machine], which implements its protocol. This package supplies the goroutines, timers and log access.
//
// # Goroutines
//
//	Shard.run    one per partition led by this broker: loads the partition, then owns its machine
//	Shard.write  one per loaded shard: appends one round of writes at a time, and waits for the in-sync replicas
//	jobs         one per job of a machine; they end with the machine
//
// A shard lasts for one leader epoch; [Set.Apply] starts and stops it. When it stops, waiting requests get
// NOT_COORDINATOR and their clients look up the new coordinator. Only requests that write wait for the log, so a slow
// disk does not delay heartbeats.
//
// # Durability
//
// A write is acknowledged, and becomes visible, only after the high watermark has passed its records (I23). A new shard
// waits until the high watermark reaches the start of its own leader epoch, and loads the log up to the high watermark.
// That range has everything that earlier coordinators acknowledged, and nothing that could still be truncated.
// Acknowledged writes are therefore safe as long as one ISR member survives (I17).
package shard
