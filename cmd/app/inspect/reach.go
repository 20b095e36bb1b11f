package inspect

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/internal/exit"
)

// HasQuorum reports whether the cluster was given addresses of quorum nodes.
func (c *Cluster) HasQuorum() bool { return !errors.Is(c.quorumErr, ErrOnlyBrokers) }

// Ping returns nil if any broker responds.
func (c *Cluster) Ping(ctx context.Context) error {
	_, err := c.WithAdmin(ctx, func(ctx context.Context, a *Admin) error { return a.Kafka.Ping(ctx) })
	return err
}

// FindQuorum asks the brokers for the addresses of the quorum nodes. It fails unless this client is accepted there by
// the same cluster, because an address such as localhost:9093 can mean another machine to a broker.
func (c *Cluster) FindQuorum(ctx context.Context) (controllers []string, clusterID string, _ error) {
	const what = "find the quorum through the brokers"
	cfg := c.cfg
	if err := cfg.Credentials.QuorumError; err != nil {
		return nil, "", err
	}
	named := cfg.askForQuorum(ctx)
	cfg.Controllers, clusterID = named.addresses, named.clusterID
	quorum := New(cfg)
	defer quorum.Close()
	if err := cmp.Or(named.err, quorum.quorumErr); err != nil {
		return nil, "", exit.Failed("that needs a running broker, a --command-config that fits its listener, and Describe on the cluster; or pass --controllers", "%s: %w", what, err)
	}
	switch id, err := IdentifyCluster(ctx, quorum.quorum, cfg.Controllers); {
	case err != nil:
		return nil, "", err
	case id == "":
		return nil, "", quorum.QuorumStatus(ctx, cfg.Timeout/10).whyUnusable(what)
	case id != clusterID:
		return nil, "", exit.Refused("pass --controllers", "the quorum at %s belongs to cluster %s, and the brokers to cluster %s", strings.Join(cfg.Controllers, ", "), id, clusterID)
	}
	return cfg.Controllers, clusterID, nil
}

// namedQuorum is a broker's answer to the question for its quorum.
type namedQuorum struct {
	addresses []string
	clusterID string
	err       error
}

// askForQuorum returns the first good answer of a bootstrap server. It uses no advertised address, because doctor must
// also work when one of those is wrong or hangs.
func (cfg Config) askForQuorum(ctx context.Context) (named namedQuorum) {
	cl, err := cfg.DialBrokers(cfg.Brokers, kgo.RequestTimeoutOverhead(3*HungAfter)) // a broker waits for silent quorum nodes
	if err != nil {
		return namedQuorum{err: err}
	}
	defer cl.Close()
	seeds := cl.SeedBrokers()
	answers := make(chan namedQuorum, len(seeds))
	for _, seed := range seeds {
		go func() { answers <- quorumNamedBy(ctx, seed) }()
	}
	for range seeds {
		if named = <-answers; named.err == nil {
			break
		}
	}
	return named
}

func quorumNamedBy(ctx context.Context, broker *kgo.Broker) (named namedQuorum) {
	cluster, err := kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, broker)
	if err != nil {
		return namedQuorum{err: err}
	}
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return namedQuorum{err: err}
	}
	for _, node := range resp.Nodes {
		if len(node.Listeners) > 0 {
			named.addresses = append(named.addresses, net.JoinHostPort(node.Listeners[0].Host, strconv.Itoa(int(node.Listeners[0].Port))))
		}
	}
	return namedQuorum{named.addresses, cluster.ClusterID, kerr.ErrorForCode(cmp.Or(resp.ErrorCode, cluster.ErrorCode))}
}
