package inspect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HasQuorum reports whether the cluster was given addresses of quorum nodes.
func (c *Cluster) HasQuorum() bool { return !errors.Is(c.quorumErr, ErrOnlyBrokers) }

// Ping returns nil if any broker responds.
func (c *Cluster) Ping(ctx context.Context) error {
	_, err := c.WithAdmin(ctx, func(ctx context.Context, a *Admin) error { return a.Kafka.Ping(ctx) })
	return err
}

// FindQuorum asks the brokers for the addresses of the quorum nodes. It fails unless this client can read the metadata
// of the same cluster there, because an address such as localhost:9093 can mean another machine to a broker.
func (c *Cluster) FindQuorum(ctx context.Context) ([]string, error) {
	cfg, clusterID := c.cfg, ""
	_, err := c.WithAdmin(ctx, func(ctx context.Context, a *Admin) error {
		brokers, err := a.BrokerMetadata(ctx)
		if err == nil {
			clusterID = brokers.Cluster
			cfg.Controllers, err = a.quorumAddresses(ctx)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	quorum := New(cfg)
	defer quorum.Close()
	img, err := quorum.ImageAt(ctx, "")
	if err != nil {
		return nil, err
	}
	if id := img.Value.ClusterID(); id != clusterID {
		return nil, fmt.Errorf("the quorum at %s belongs to cluster %s, and the brokers to cluster %s", strings.Join(cfg.Controllers, ", "), id, clusterID)
	}
	return cfg.Controllers, nil
}

func (a *Admin) quorumAddresses(ctx context.Context) (addresses []string, _ error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := req.RequestWith(ctx, a.Kafka)
	if err != nil {
		return nil, err
	}
	for _, node := range resp.Nodes {
		if len(node.Listeners) > 0 {
			addresses = append(addresses, net.JoinHostPort(node.Listeners[0].Host, strconv.Itoa(int(node.Listeners[0].Port))))
		}
	}
	return addresses, kerr.ErrorForCode(resp.ErrorCode)
}
