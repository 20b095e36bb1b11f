// Package quorumapi translates Kafka's requests about the metadata quorum into calls of the quorum.
//
// Brokers (brokerd/kafka) and quorum nodes (quorum/kafkaport) both serve these requests, and share this code so that
// their responses are equal. The caller authorizes each request first.
package quorumapi

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// Quorum is the part of the quorum client that this package uses.
type Quorum interface {
	// QuorumObservers returns the status of a quorum node. The active controller also reports each broker's progress.
	QuorumObservers(ctx context.Context, address string) (*quorumv1.StatusResponse, error)
	// ChangeQuorum starts a change of the voters.
	ChangeQuorum(ctx context.Context, req *quorumv1.ChangeQuorumRequest) (*quorumv1.ChangeQuorumResponse, error)
	// AwaitQuorumChange waits until a change that ChangeQuorum has accepted is done.
	AwaitQuorumChange(ctx context.Context, nodeID int32, accepted *quorumv1.ChangeQuorumResponse, progress func(string)) (*quorumv1.Membership, error)
}

const (
	// changeTimeoutDefault is the wait for a change if the request has no timeout.
	changeTimeoutDefault = 30 * time.Second
	// changeTimeoutMax caps the request's timeout.
	changeTimeoutMax = 5 * time.Minute
)

// Voters changes the voters for one client (KIP-853). Its methods wait until the change is done. A refusal is a
// *client.Error. After REQUEST_TIMED_OUT the change may still be in progress.
type Voters struct {
	Quorum Quorum
	// ClusterID is the server's cluster. A request for another one is refused.
	ClusterID string
	// Cause names the client in the history.
	Cause *metadatav1.Cause
	// ForwardedBy is nil unless the request has the rights of a broker.
	ForwardedBy *controllerv1.ForwardingBroker
}

// Add adds an empty quorum node as a voter, like `skiff quorum add`.
func (v Voters) Add(ctx context.Context, req *kmsg.AddRaftVoterRequest) error {
	if len(req.Listeners) == 0 {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INVALID_REQUEST, "the new voter needs a listener")
	}
	listener := req.Listeners[0] // a quorum node has only one
	timeout := changeTimeoutDefault
	if req.TimeoutMillis > 0 {
		timeout = min(time.Duration(req.TimeoutMillis)*time.Millisecond, changeTimeoutMax)
	}
	return v.change(ctx, req.ClusterID, timeout, &quorumv1.ChangeQuorumRequest{
		Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD, NodeId: req.VoterID, DirectoryId: req.VoterDirectoryID[:],
		Address: net.JoinHostPort(listener.Host,
			strconv.Itoa(int(listener.Port))), Cause: v.Cause, ForwardedBy: v.ForwardedBy,
	})
}

// Remove removes a voter, like `skiff quorum remove --accept-no-margin`. A removal that would stop the quorum fails
// with INVALID_REQUEST.
func (v Voters) Remove(ctx context.Context, req *kmsg.RemoveRaftVoterRequest) error {
	return v.change(ctx, req.ClusterID, changeTimeoutDefault, &quorumv1.ChangeQuorumRequest{
		Change: quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE, NodeId: req.VoterID, DirectoryId: req.VoterDirectoryID[:],
		AcceptNoMargin: true, Cause: v.Cause, ForwardedBy: v.ForwardedBy,
	})
}

// change starts a change and waits for it. ChangeQuorum is idempotent, but Kafka's clients expect an error if there is
// nothing to do.
func (v Voters) change(ctx context.Context, clusterID *string, timeout time.Duration, req *quorumv1.ChangeQuorumRequest) error {
	if clusterID != nil && *clusterID != v.ClusterID {
		return refusal(controllerv1.ErrorCode_ERROR_CODE_INCONSISTENT_CLUSTER_ID,
			"the request is for cluster %.64q, but this is cluster %q", *clusterID, v.ClusterID)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	accepted, err := v.Quorum.ChangeQuorum(ctx, req)
	switch repeated := accepted.GetDone() && !accepted.GetChanged(); {
	case err != nil:
		return err
	case repeated && req.GetChange() == quorumv1.QuorumChange_QUORUM_CHANGE_ADD:
		return refusal(controllerv1.ErrorCode_ERROR_CODE_DUPLICATE_VOTER, "node %d is already a voter", req.GetNodeId())
	case repeated:
		return refusal(controllerv1.ErrorCode_ERROR_CODE_VOTER_NOT_FOUND, "node %d is not a voter", req.GetNodeId())
	}
	_, err = v.Quorum.AwaitQuorumChange(ctx, req.GetNodeId(), accepted, nil)
	return err
}

func refusal(code controllerv1.ErrorCode, format string, args ...any) error {
	return &client.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// zeroLevelFeaturesVersion is the first ApiVersions version that may list a feature with minimum level 0. Java clients
// before 3.9 fail on such features.
const zeroLevelFeaturesVersion = 4

// AddFeatures adds the supported and the finalized feature levels to the response (KIP-584).
//
// Features such as share.version and streams.version are omitted, because clients would switch to protocols that
// Skiff lacks. The features epoch is the metadata offset; it must never decrease, because Java clients keep the levels
// with the highest epoch. It stays -1 (unknown) if img is nil.
func AddFeatures(resp *kmsg.ApiVersionsResponse, img *fsm.Image) {
	supported := append(fsm.Supported(), fsm.Derived()...)
	for _, f := range supported {
		if f.Min == 0 && resp.Version < zeroLevelFeaturesVersion {
			continue
		}
		resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{
			Name: f.Name, MinVersion: int16(f.Min), MaxVersion: int16(f.Max),
		})
	}
	if img == nil {
		return
	}
	resp.FinalizedFeaturesEpoch = img.AppliedOffset()
	for _, f := range supported {
		if level := int16(img.FinalizedLevel(f.Name)); level > 0 {
			resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{
				Name: f.Name, MinVersionLevel: level, MaxVersionLevel: level,
			})
		}
	}
}
