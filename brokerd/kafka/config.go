package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/brokerd/group"
	"github.com/skiffmq/skiff/brokerd/partlog"
	"github.com/skiffmq/skiff/brokerd/replica"
	"github.com/skiffmq/skiff/brokerd/series"
	"github.com/skiffmq/skiff/brokerd/txn"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/access"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// Config holds the settings and dependencies of a Server. All dependencies are required.
type Config struct {
	// NodeID is the broker id of this broker.
	NodeID int32
	// Rack is this broker's rack, or "". FollowerReads lets consumers read from a follower in their rack (KIP-392).
	Rack          string
	FollowerReads bool
	// ClusterID returns the id of the cluster, or "" if this broker has never reached a quorum.
	ClusterID func() string
	// BrokerEpoch returns the epoch of this broker's registration, -1 before it is registered.
	BrokerEpoch func() int64
	// Image returns the broker's current metadata. It is not called before [Server.Open].
	Image func() *fsm.Image
	// Await waits until the broker has applied a metadata offset or ctx is done.
	Await func(ctx context.Context, metadataOffset int64) error
	// Replicas are the partitions that this broker holds.
	Replicas Replicas
	// Security holds the TLS and SASL settings by listener name. Other listeners are PLAINTEXT.
	Security map[string]ListenerSecurity
	// FollowerListeners names the listeners that accept fetches from followers, and the other requests of brokers.
	FollowerListeners []string
	// ProtectedListener names a listener that still accepts some connections at Limits.ConnectionsMax, so that clients
	// of other listeners cannot lock out followers. It may be empty.
	ProtectedListener string
	// Groups coordinates the consumer groups of this broker.
	Groups *group.Coordinator
	// Transactions coordinates the transactional ids of this broker. Verifier asks the coordinator of any id, and Markers
	// ends transactions in this broker's partitions.
	Transactions *txn.Coordinator
	Verifier     *txn.Verifier
	Markers      *txn.MarkerWriter
	// Copying is mirror.Manager.Copying. It may be nil.
	Copying func(fsm.PartitionID) bool
	// OffsetsTopic and TransactionsTopic configure the creation of __consumer_offsets and __transaction_state.
	OffsetsTopic, TransactionsTopic CoordinatorTopic
	// Controller forwards requests to the active controller.
	Controller Controller
	// Authorizer checks requests against the ACLs. If it is nil, every client may do everything.
	Authorizer *access.Checker
	// AutoCreateTopics lets clients create topics by asking for their metadata (Kafka's auto.create.topics.enable).
	AutoCreateTopics bool
	AutoCreated      TopicDefaults
	// Static holds the defaults of topic and group configs from the broker's configuration.
	Static topicconfig.Static
	// Process may be zero.
	Process Process
	// Limits bounds the connections and memory that clients can use.
	Limits Limits
	// Series bounds the topics in [Server.TopicTraffic].
	Series series.Limits
	Logger hclog.Logger
}

// Process is the static configuration of the broker's process.
type Process struct {
	// Configs are its entries in DescribeConfigs, with documentation and synonyms. They contain no secret.
	Configs []kmsg.DescribeConfigsResponseResourceConfig
	// Has reports whether a key already has a value.
	Has func(key, value string) bool
	// ReloadTLS reads the certificate files again.
	ReloadTLS func() error
}

// Replicas is the part of replica.Manager that the server uses. It must be safe for concurrent use.
type Replicas interface {
	// Append appends one record batch to a partition that this broker leads. It must not retain records.
	Append(id fsm.PartitionID, records []byte, opts replica.AppendOptions) (replica.Appended, error)
	// BeginVerification must precede the append of a transactional batch. The result says whether to ask the coordinator.
	BeginVerification(id fsm.PartitionID, w partlog.TxnWrite) (partlog.Verification, error)
	// AwaitFlushed waits until the batches of durable partitions are on this broker's disk or ctx is done. It returns one
	// result per batch.
	AwaitFlushed(ctx context.Context, appended []replica.Appended) []error
	// AwaitReplicated waits until the ISR has the batches or ctx is done. It returns one result per batch.
	AwaitReplicated(ctx context.Context, appended []replica.Appended) []error
	// Fetch reads partitions and returns one result for each, in order. It stops waiting for records when ctx is done.
	Fetch(ctx context.Context, req replica.FetchRequest) []replica.FetchResult
	// OpenSession starts an incremental fetch session for a follower or a consumer, or returns nil.
	OpenSession(replicaID int32) *replica.Session
	// DeleteRecords advances log start offsets, and waits for the live replicas or until ctx is done. It returns one
	// result per deletion, in order.
	DeleteRecords(ctx context.Context, deletions []replica.RecordDeletion) []replica.RecordsDeleted
	// ListOffset finds an offset by time.
	ListOffset(id fsm.PartitionID, query replica.ListOffsetQuery) (replica.ListOffsetResult, error)
	// Backlog returns the high watermark, and the timestamp of the next record for each offset.
	Backlog(id fsm.PartitionID, leaderEpoch int32, offsets []int64) (high int64, timestamps []int64, err error)
	// EpochEnd finds where the records of a leader epoch end.
	EpochEnd(id fsm.PartitionID, currentLeaderEpoch, leaderEpoch int32) (replica.EpochEnd, error)
	// Isolated reports whether this broker refuses the clients of a partition, because it may have been replaced as its
	// leader. CutOff reports whether that is true of all partitions in which it can be replaced.
	Isolated(id fsm.PartitionID) bool
	CutOff() bool
	// Outdated reports whether a hung disk blocks this broker's metadata, while other brokers work.
	Outdated() bool
	// LogDirs returns the log directories and their replicas.
	LogDirs(wanted func(topic string, partition int32) bool) []replica.LogDir
	// Producers returns the idempotent producers of a replica.
	Producers(id fsm.PartitionID) ([]partlog.ActiveProducer, error)
}

// Controller is the part of the quorum client that the server uses. The client finds the active controller and retries
// where that is safe, until ctx is done.
type Controller interface {
	quorumapi.Quorum
	CreateTopics(ctx context.Context, req *controllerv1.CreateTopicsRequest) (*controllerv1.CreateTopicsResponse, error)
	DeleteTopics(ctx context.Context, req *controllerv1.DeleteTopicsRequest) (*controllerv1.DeleteTopicsResponse, error)
	AlterConfigs(ctx context.Context, req *controllerv1.AlterConfigsRequest) (*controllerv1.AlterConfigsResponse, error)
	CreatePartitions(ctx context.Context, req *controllerv1.CreatePartitionsRequest) (*controllerv1.CreatePartitionsResponse, error)
	ElectLeaders(ctx context.Context, req *controllerv1.ElectLeadersRequest) (*controllerv1.ElectLeadersResponse, error)
	AlterReassignments(ctx context.Context, req *controllerv1.AlterReassignmentsRequest) (*controllerv1.AlterReassignmentsResponse, error)
	CreateAcls(ctx context.Context, req *controllerv1.CreateAclsRequest) (*controllerv1.CreateAclsResponse, error)
	DeleteAcls(ctx context.Context, req *controllerv1.DeleteAclsRequest) (*controllerv1.DeleteAclsResponse, error)
	AlterClientQuotas(ctx context.Context, req *controllerv1.AlterClientQuotasRequest) (*controllerv1.AlterClientQuotasResponse, error)
	AlterScramCredentials(ctx context.Context, req *controllerv1.AlterScramCredentialsRequest) (*controllerv1.AlterScramCredentialsResponse, error)
	CreateDelegationToken(ctx context.Context, req *controllerv1.CreateDelegationTokenRequest) (*controllerv1.CreateDelegationTokenResponse, error)
	RenewDelegationToken(ctx context.Context, req *controllerv1.RenewDelegationTokenRequest) (*controllerv1.RenewDelegationTokenResponse, error)
	ExpireDelegationToken(ctx context.Context, req *controllerv1.ExpireDelegationTokenRequest) (*controllerv1.ExpireDelegationTokenResponse, error)
	ListDelegationTokens(ctx context.Context, req *controllerv1.ListDelegationTokensRequest) (*controllerv1.ListDelegationTokensResponse, error)
	UpdateFeatures(ctx context.Context, req *controllerv1.UpdateFeaturesRequest) (*controllerv1.UpdateFeaturesResponse, error)
	UnregisterBroker(ctx context.Context, req *controllerv1.UnregisterBrokerRequest) (*controllerv1.UnregisterBrokerResponse, error)
	ReserveProducerIDs(ctx context.Context, req *controllerv1.ReserveProducerIDsRequest) (*controllerv1.ReserveProducerIDsResponse, error)
}

// check reports missing dependencies.
func (c *Config) check() error {
	missing := ""
	switch {
	case c.ClusterID == nil:
		missing = "ClusterID"
	case c.BrokerEpoch == nil:
		missing = "BrokerEpoch"
	case c.Image == nil:
		missing = "Image"
	case c.Await == nil:
		missing = "Await"
	case c.Replicas == nil:
		missing = "Replicas"
	case c.Groups == nil:
		missing = "Groups"
	case c.Transactions == nil || c.Verifier == nil || c.Markers == nil:
		missing = "Transactions, Verifier or Markers"
	case c.Controller == nil:
		missing = "Controller"
	case c.Logger == nil:
		missing = "Logger"
	}
	if missing != "" {
		return fmt.Errorf("kafka: config has no %s", missing)
	}
	if c.NodeID < 0 {
		return errors.New("kafka: node id is negative")
	}
	return nil
}
