package bootstrap

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ControllerSeenBy implements AskBroker for a connection to one broker. It fails if that broker belongs to another
// cluster, because its address may have been reused.
func ControllerSeenBy(ctx context.Context, broker kmsg.Requestor, clusterID string) (int32, error) {
	metadata, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, broker)
	if err != nil {
		return -1, err
	}
	if metadata.ClusterID == nil || *metadata.ClusterID != clusterID {
		return -1, fmt.Errorf("the broker does not belong to cluster %s", clusterID)
	}
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return -1, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return -1, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return -1, errors.New("the DescribeQuorum response has no partition")
	}
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode == kerr.LeaderNotAvailable.Code {
		return -1, nil
	}
	return p.LeaderID, kerr.ErrorForCode(p.ErrorCode)
}
