package planner

import (
	"slices"

	"github.com/skiffmq/skiff/fsm"
)

// Proposal is the result of [Plan].
type Proposal struct {
	// Moves has at most one move for each partition, the most urgent first. Any subset may run at the same time.
	Moves []Move
	// Waiting counts further moves that need the room that other moves free. A later plan has them.
	Waiting int
	waiting []Move // for PlanOptions.Previous
	// Brokers lists the registered brokers, and the unregistered ones that still have replicas, by id.
	Brokers []BrokerPlan
	// Problems lists what no move can fix, once for each code and broker.
	Problems []Problem
	// CountsOnly reports that the plan ignores bytes, because a live broker has reported no usage.
	CountsOnly bool
}

// Bytes returns how much all moves copy.
func (p *Proposal) Bytes() int64 {
	var sum int64
	for _, m := range p.Moves {
		sum += m.Bytes
	}
	return sum
}

// Move is the reassignment of one partition.
type Move struct {
	// Topic and Partition name the partition, and ID identifies it.
	Topic     string
	Partition int32
	ID        fsm.PartitionID
	// From is the current replica list, or the target of the running reassignment. To is the new target. The first
	// replica is the preferred leader.
	From, To []int32
	// Bytes is how much the added replicas copy.
	Bytes int64
	// Code names the most important rule that the move serves. Reason gives the numbers, for example "broker 1 has 6
	// replicas of orders and broker 4 has 0".
	Code   MoveCode
	Reason string
}

// Added returns the brokers that must copy the partition.
func (m Move) Added() []int32 {
	return slices.DeleteFunc(slices.Clone(m.To), func(id int32) bool { return slices.Contains(m.From, id) })
}

// MoveCode names the rule that a move serves.
type MoveCode string

// The rules, the most important first.
const (
	MoveBrokerDead        MoveCode = "broker_dead"
	MoveBrokerRemoved     MoveCode = "broker_removed"
	MoveReplicationFactor MoveCode = "replication_factor"
	MoveRack              MoveCode = "rack_spread"
	MoveDiskFull          MoveCode = "disk_full"
	MoveTopicSpread       MoveCode = "topic_spread"
	MoveBytes             MoveCode = "bytes_even"
	MoveLeaders           MoveCode = "leaders_even"
)

// BrokerPlan is the effect of a plan on one broker.
type BrokerPlan struct {
	ID int32
	// Capacity is the size of the broker's file systems in bytes, or 0 if it is unknown.
	Capacity int64
	// Before counts running reassignments as finished. After also counts the planned and the waiting moves.
	Before, After Load
}

// Load is what one broker holds.
type Load struct {
	// Replicas counts the replicas, and Leaders those that are the preferred leader.
	Replicas, Leaders int
	// Bytes is the size of the replicas.
	Bytes int64
	// Percent is the usage of the broker's fullest file system, or -1 if it is unknown.
	Percent int
}

// Problem is something that a plan cannot fix.
type Problem struct {
	Code ProblemCode
	// Broker is the broker that has the problem, or -1 for replicas that PlanOptions.Replicas could not add.
	Broker int32
	// Partitions counts the affected partitions. Text describes the first of them.
	Partitions int
	Text       string
}

// ProblemCode names the kind of a [Problem].
type ProblemCode string

const (
	// ProblemTooFewBrokers means that every broker that accepts replicas already has the partition.
	ProblemTooFewBrokers ProblemCode = "too_few_brokers"
	// ProblemNoRoom means that a replica must move, but fits on no other broker.
	ProblemNoRoom ProblemCode = "no_room"
	// ProblemRacks means that a partition spans fewer racks once the broker is empty. The move is still planned.
	ProblemRacks ProblemCode = "too_few_racks"
	// ProblemOffline means that a replica must move, but its partition has no leader to copy from.
	ProblemOffline ProblemCode = "offline"
	// ProblemDiskFull means that a file system stays above DiskLimitPercent.
	ProblemDiskFull ProblemCode = "disk_full"
)
