package controller

import (
	"math/rand/v2"
	"time"

	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
)

// Env holds the inputs of a decision other than the image and the request. Time and randomness are passed in, so that
// tests can repeat a decision exactly.
type Env struct {
	// Now is the time of the decision.
	Now time.Time
	// Rand is the source for ids and replica placement.
	Rand *rand.Rand
	// Limits bounds the size of the decision.
	Limits Limits
	// Defaults are the controller's static configuration.
	Defaults Defaults
	// Certificates says how nodes authenticate on the quorum port.
	Certificates Certificates
	// Cause identifies the requester and is stored in every batch. It is nil for the controller's own tasks.
	Cause *metadatav1.Cause
	// RequestID is the same for all retries of a request. It is stored in every batch.
	RequestID fsm.UUID
	// SoftState is read-only for a decision; see [Decision].Update.
	SoftState
}

// Certificates describes the TLS of the quorum port. The zero value is a plaintext port.
type Certificates struct {
	// Used is true if the port has TLS.
	Used bool
	// BrokerName returns the node name in a broker's certificate. It is nil if the certificates have no node names.
	BrokerName func(id int32) string
}

// SoftState is what the active controller keeps in memory only. It starts empty with every claim. Losing it delays
// some decisions and never makes one unsafe.
type SoftState struct {
	// Liveness tracks the heartbeats of brokers.
	Liveness *Liveness
	// Mutations tracks how much of their controller_mutation_rate quota clients have used. Nil counts as empty.
	Mutations *MutationQuotas
	// Inventories holds the logs that brokers have reported. Nil counts as empty.
	Inventories *Inventories
	// UsageReports holds the free space and replica sizes that brokers have reported. Nil counts as empty.
	UsageReports *UsageReports
	// Balancer holds the balancer's timers and its latest plan. Only the balancer's decisions need it.
	Balancer *Balancer
	// Voters are the Raft voters. If it is nil, the registered quorum nodes count as the voters.
	Voters []Voter
}

// Limits bounds the size of decisions (I20) and how long elections wait.
type Limits struct {
	// MaxRecordsPerBatch is the number of records that one batch may hold.
	MaxRecordsPerBatch int
	// MaxBatchBytes is the largest encoded batch. With its envelope, it must fit into a Raft entry of 1 MiB.
	MaxBatchBytes int
	// MaxPartitionsPerRequest is the number of partitions that one request may create.
	MaxPartitionsPerRequest int64
	// MaxElectionsPerRun is the number of elections in one run of a periodic task.
	MaxElectionsPerRun int
	// MaxRecoveriesPerRun is the number of elections in one run of ElectFromInventories. It is higher, because all
	// partitions are offline after a restore.
	MaxRecoveriesPerRun int
	// RecoveryElectionWait is recovery.election.wait.ms. For this long after the controller becomes active,
	// ElectAwaiting is refused unless the operator forces it.
	RecoveryElectionWait time.Duration
	// UncleanRecoveryTimeout is unclean.recovery.timeout.ms: how long a partition waits for missing in-sync replicas
	// after a power failure. A negative value means forever.
	UncleanRecoveryTimeout time.Duration
}

// DefaultRecoveryElectionWait gives a broker enough time to start and open its logs.
const DefaultRecoveryElectionWait = time.Minute

// DefaultLimits returns the limits used in production.
func DefaultLimits() Limits {
	return Limits{
		MaxRecordsPerBatch:      10_000,
		MaxBatchBytes:           1<<20 - 4096,
		MaxPartitionsPerRequest: 10_000,
		MaxElectionsPerRun:      1_000,
		MaxRecoveriesPerRun:     10_000,
		RecoveryElectionWait:    DefaultRecoveryElectionWait,
		UncleanRecoveryTimeout:  -1,
	}
}

// Defaults holds the static configuration that decisions use.
type Defaults struct {
	// NumPartitions is num.partitions.
	NumPartitions int32
	// ReplicationFactor is default.replication.factor.
	ReplicationFactor int32
	// Topics are the static values of topic and group configs, such as min.insync.replicas.
	Topics topicconfig.Static
	// AutoLeaderRebalance is auto.leader.rebalance.enable.
	AutoLeaderRebalance bool
	// TopicDeletion is delete.topic.enable.
	TopicDeletion bool
	// MutationWindow sets the burst size of controller_mutation_rate quotas.
	MutationWindow MutationWindow
	// CreateTopicPolicy restricts new topics. It may be nil.
	CreateTopicPolicy CreateTopicPolicy
	// Tokens configures delegation tokens.
	Tokens TokenDefaults
}

// KafkaDefaults returns the default configuration of Apache Kafka.
func KafkaDefaults() Defaults {
	return Defaults{NumPartitions: 1, ReplicationFactor: 1, AutoLeaderRebalance: true, TopicDeletion: true}
}
