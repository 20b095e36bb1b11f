package authorizer

import "fmt"

// Operation is what a client does with a resource. The values are those of Kafka's protocol.
type Operation int32

// The operations of Kafka 4.1. All occurs only in ACLs, where it stands for every operation.
const (
	All Operation = 2 + iota
	Read
	Write
	Create
	Delete
	Alter
	Describe
	ClusterAction
	DescribeConfigs
	AlterConfigs
	IdempotentWrite
	CreateTokens
	DescribeTokens
	TwoPhaseCommit
)

var operationNames = [...]string{
	All: "All", Read: "Read", Write: "Write", Create: "Create", Delete: "Delete", Alter: "Alter", Describe: "Describe",
	ClusterAction: "ClusterAction", DescribeConfigs: "DescribeConfigs", AlterConfigs: "AlterConfigs",
	IdempotentWrite: "IdempotentWrite", CreateTokens: "CreateTokens",
	DescribeTokens: "DescribeTokens", TwoPhaseCommit: "TwoPhaseCommit",
}

// String returns the name that kafka-acls.sh uses, for example "DescribeConfigs".
func (o Operation) String() string {
	if o < All || o > TwoPhaseCommit {
		return fmt.Sprintf("Operation(%d)", int32(o))
	}
	return operationNames[o]
}

// Operations is a set in which bit n stands for Operation n, like the authorized_operations fields of KIP-430.
type Operations int32

// Has reports whether the set contains an operation.
func (s Operations) Has(o Operation) bool { return s&(1<<o) != 0 }

func setOf(operations ...Operation) (s Operations) {
	for _, o := range operations {
		s |= 1 << o
	}
	return s
}

// named returns the operations that an ACL for o refers to.
func (o Operation) named() Operations {
	if o == All {
		return ^Operations(0)
	}
	return setOf(o)
}

// withImplied adds the operations that are allowed along with those in s.
func (s Operations) withImplied() Operations {
	if s&setOf(Read, Write, Delete, Alter) != 0 {
		s |= setOf(Describe)
	}
	if s.Has(AlterConfigs) {
		s |= setOf(DescribeConfigs)
	}
	return s
}
