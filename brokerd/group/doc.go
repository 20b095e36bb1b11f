// Package group is the consumer group coordinator. Each group hashes to a partition of __consumer_offsets, and the
// leader of that partition coordinates it. Package state implements the protocol, and package shard supplies the
// goroutines, timers and log access. This package connects the two, and limits the memory of the members.
package group
