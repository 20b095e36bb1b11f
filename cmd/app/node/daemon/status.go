package daemon

import (
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/tlsfiles"
)

// Status is the body of /status. Either QuorumStatus or BrokerStatus is set.
type Status struct {
	// Role is quorum or broker.
	Role   string `json:"role"`
	NodeID int32  `json:"node_id"`
	// PID lets `skiff node kill` verify that it signals the right process.
	PID int `json:"pid"`
	// ClusterID is empty until the node has joined a cluster.
	ClusterID string  `json:"cluster_id"`
	Lineage   Lineage `json:"lineage"`
	// MetadataOffset is the offset of the last applied record, or 0.
	MetadataOffset int64 `json:"metadata_offset"`
	// ControllerEpoch is 0 until the first controller becomes active.
	ControllerEpoch int64 `json:"controller_epoch"`
	// Digest is the checksum of the image in hex. Nodes at the same lineage and offset have the same digest (I1).
	Digest string `json:"digest"`
	// Ready matches /readyz.
	Ready bool `json:"ready"`
	// NotReadyReason is empty if the node is ready.
	NotReadyReason string `json:"not_ready_reason"`
	// Version of the binary.
	Version string `json:"version"`
	// TLS describes the certificate and the CAs of each listener that uses TLS.
	TLS []tlsfiles.Status `json:"tls,omitempty"`

	*QuorumStatus
	*BrokerStatus
}

// SetImage fills in the fields that describe the node's metadata.
func (s *Status) SetImage(img *fsm.Image) {
	id := img.Lineage().ID
	s.Lineage = Lineage{Number: id.Number, UUID: id.UUID.String()}
	s.MetadataOffset, s.ControllerEpoch, s.Digest = img.AppliedOffset(), img.ControllerEpoch(), img.Digest().String()
}

// Lineage identifies one history of the metadata log. Each restore starts a new lineage.
type Lineage struct {
	// Number grows with each restore. It is 0 before the cluster is initialised.
	Number uint64 `json:"number"`
	// UUID is in Kafka's 22-character base64 format.
	UUID string `json:"uuid"`
}

// QuorumStatus holds the fields that only quorum nodes report.
type QuorumStatus struct {
	// RaftState is Follower, Candidate, Leader or Shutdown; empty before init.
	RaftState string `json:"raft_state"`
	// Term is the current Raft term.
	Term uint64 `json:"term"`
	// LeaderID is the node id of the Raft leader, -1 if unknown.
	LeaderID int32 `json:"leader_id"`
	// Members are the node ids of the voters and learners in this node's Raft log, in ascending order.
	Members []int32 `json:"members"`
	// RemovedBrokers are those that `skiff broker remove` has removed. An id may have been added again since.
	RemovedBrokers []int32 `json:"removed_brokers,omitempty"`
	// Active is set on the active controller.
	Active bool `json:"active"`
	// ActiveController is host:port of the active controller, if known.
	ActiveController string `json:"active_controller"`
	// Frozen is the reason why the node stopped applying metadata, or empty.
	Frozen string `json:"frozen"`
	// Unconfirmed is set between a restore and `skiff quorum confirm`. It does not affect readiness.
	Unconfirmed bool `json:"unconfirmed"`
	// SnapshotArchive is nil if archiving is disabled.
	SnapshotArchive *SnapshotArchive `json:"snapshot_archive,omitempty"`
}

// SnapshotArchive is the state of the snapshot archiver. Times are RFC 3339, or empty if the event has not occurred
// since the process started.
type SnapshotArchive struct {
	Dir string `json:"dir"`
	// LastSuccess is when the archive was last found up to date. LastWritten is when a file was last written.
	LastSuccess string `json:"last_success"`
	LastWritten string `json:"last_written"`
	// LastFile is the newest file of the current lineage.
	LastFile string `json:"last_file"`
	// LastError is kept after a later success. Failing is set only if the most recent attempt failed.
	LastError   string `json:"last_error"`
	LastErrorAt string `json:"last_error_at"`
	Failing     bool   `json:"failing"`
}

// BrokerStatus holds the fields that only brokers report.
type BrokerStatus struct {
	// BrokerEpoch is -1 until the broker has registered.
	BrokerEpoch int64 `json:"broker_epoch"`
	// State is the lifecycle state, such as STARTING, RECOVERY or RUNNING.
	State string `json:"state"`
	// Fenced comes from the broker's own copy of the metadata, which may be stale.
	Fenced bool `json:"fenced"`
	// Partitions is the number of replicas on this broker.
	Partitions int `json:"partitions"`
	// Led is the number of partitions that this broker leads.
	Led int `json:"led"`
	// Exposed names the listeners that have no TLS and that other hosts can reach.
	Exposed []string `json:"exposed,omitempty"`
}
