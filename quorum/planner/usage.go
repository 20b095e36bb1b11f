package planner

import "github.com/skiffmq/skiff/fsm"

// DiskLimitPercent is the highest usage of a file system that a plan accepts.
const DiskLimitPercent = 80

// Usage is what the brokers last reported about their disks. The zero value is valid: [Plan] then counts replicas.
type Usage struct {
	// Sizes has the bytes of each partition's log: the leader's, else the largest replica's. The size of a missing
	// partition is unknown.
	Sizes map[fsm.PartitionID]int64
	// Copied has the bytes that each adding replica of a running reassignment already has.
	Copied map[ReplicaID]int64
	// Directories has the online log directories of each broker that has reported.
	Directories map[int32][]DirectoryUsage
}

// ReplicaID names the replica of a partition on one broker.
type ReplicaID struct {
	Partition fsm.PartitionID
	Broker    int32
}

// DirectoryUsage describes the file system of one log directory.
type DirectoryUsage struct {
	ID fsm.UUID
	// Capacity and Free are the bytes of the whole file system, which may also hold other files. A Capacity of 0 is
	// unknown.
	Capacity, Free int64
	// FileSystem is equal for directories that share their free space, also on different brokers. It is empty if the
	// directory shares it with no other.
	FileSystem string
}
