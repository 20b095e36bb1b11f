package scripts

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/quorum/client/quorumapi"
)

// controllerEndpoints asks DescribeCluster for the quorum nodes (KIP-919).
const controllerEndpoints = 2

// apiVersions is kafka-broker-api-versions. As in Kafka, it succeeds even if it cannot reach an advertised address.
func (c *call) apiVersions(ctx context.Context) error {
	to := c.connectionFlags()
	if err := c.parse(); err != nil {
		return err
	}
	return c.withAdmin(ctx, to, func(ctx context.Context, admin *inspect.Admin) error {
		metadata, err := admin.BrokerMetadata(ctx)
		if err != nil {
			return err
		}
		for _, b := range metadata.Brokers {
			c.printf("%s:%d (id: %d rack: %s isFenced: false) -> ", b.Host, b.Port, b.NodeID, cmp.Or(text(b.Rack), "null"))
			resp, err := apiVersionsOf(ctx, admin.Kafka.Broker(int(b.NodeID)))
			if err != nil {
				c.printf("ERROR: %v\n", err)
				continue
			}
			var lines []string
			for _, k := range resp.ApiKeys {
				versions := strings.TrimPrefix(fmt.Sprintf("%d to %d", k.MinVersion, k.MaxVersion),
					fmt.Sprint(k.MaxVersion, " to "))
				lines = append(lines, fmt.Sprintf("\t%s(%d): %s [usable: %d]",
					apiSpelling.Replace(kmsg.NameForKey(k.ApiKey)), k.ApiKey, versions, k.MaxVersion))
			}
			c.printf("(\n%s\n)\n", strings.Join(lines, ",\n"))
		}
		return nil
	})
}

// apiSpelling converts franz-go's names of APIs to Kafka's.
var apiSpelling = strings.NewReplacer("ACL", "Acl", "SASL", "Sasl", "SCRAM",
	"Scram", "ID", "Id", "AlterPartitionAssignments", "AlterPartitionReassignments")

func apiVersionsOf(ctx context.Context, server *kgo.Broker) (*kmsg.ApiVersionsResponse, error) {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "skiff", kafkaVersion
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return nil, err
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// askNode runs a script that has subcommands, and that asks a broker or a quorum node.
func (c *call) askNode(ctx context.Context, subcommands []string, ask func(ctx context.Context, server *kgo.Broker, isQuorum bool) error) error {
	to := c.connectionFlags()
	c.flags.StringVarP(&to.controllers, "bootstrap-controller", "C", "", "addresses of quorum nodes, as `host:port,...`")
	c.aliases(map[string]string{"config": "command-config"})
	if err := c.parse(); err != nil {
		return err
	}
	if given := strings.Join(c.flags.Args(), " "); !slices.Contains(subcommands, given) {
		return c.unsupported("the subcommand is %q, want %s", given, strings.Join(subcommands, " or "))
	}
	cfg, err := c.load(to)
	if err != nil {
		return err
	}
	return c.askBootstrap(ctx, cfg, func(ctx context.Context, server *kgo.Broker) error { return ask(ctx, server, to.controllers != "") })
}

// cluster is kafka-cluster.
func (c *call) cluster(ctx context.Context) error {
	fenced := c.flags.Bool("include-fenced-brokers", false, "let list-endpoints also print fenced brokers")
	return c.askNode(ctx,
		[]string{"cluster-id", "list-endpoints"}, func(ctx context.Context, server *kgo.Broker, isQuorum bool) error {
			cluster, err := describeCluster(ctx, server, isQuorum, *fenced && !isQuorum)
			switch {
			case err != nil:
				return err
			case c.flags.Arg(0) == "cluster-id":
				c.printf("Cluster ID: %s\n", cluster.ClusterID)
			case isQuorum:
				const row = "%-10v %-20v %-10v %-10v %v\n"
				c.printf(row, "ID", "HOST", "PORT", "RACK", "ENDPOINT_TYPE")
				for _, n := range cluster.Brokers {
					c.printf(row, n.NodeID, n.Host, n.Port, cmp.Or(text(n.Rack), "null"), "controller")
				}
			default:
				const row = "%-10v %-20v %-10v %-10v %-10v %v\n"
				c.printf(row, "ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")
				for _, n := range cluster.Brokers {
					c.printf(row, n.NodeID, n.Host, n.Port, cmp.Or(text(n.Rack), "null"),
						map[bool]string{true: "fenced", false: "unfenced"}[n.IsFenced], "broker")
				}
			}
			return nil
		})
}

func describeCluster(ctx context.Context, server *kgo.Broker, isQuorum, withFenced bool) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	if req.IncludeFencedBrokers = withFenced; isQuorum {
		req.EndpointType = controllerEndpoints
	}
	resp, err := req.RequestWith(ctx, server)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode == 0 && resp.ClusterID == "" {
		return nil, errors.New("the quorum is not initialised")
	}
	return resp, kerr.ErrorForCode(resp.ErrorCode)
}

// features is kafka-features.
func (c *call) features(ctx context.Context) error {
	return c.askNode(ctx, []string{"describe"}, func(ctx context.Context, server *kgo.Broker, _ bool) error {
		resp, err := apiVersionsOf(ctx, server)
		if err != nil {
			return err
		}
		if len(resp.FinalizedFeatures) == 0 {
			return errors.New("the node has no metadata yet")
		}
		finalized := map[string]int16{}
		for _, f := range resp.FinalizedFeatures {
			finalized[f.Name] = f.MaxVersionLevel
		}
		for _, f := range resp.SupportedFeatures {
			c.printf("Feature: %s\tSupportedMinVersion: %d\tSupportedMaxVersion: %d\tFinalizedVersionLevel: %d\tEpoch: %d\n",
				f.Name, f.MinVersion, f.MaxVersion, finalized[f.Name], resp.FinalizedFeaturesEpoch)
		}
		return nil
	})
}

// quorum is kafka-metadata-quorum.
func (c *call) quorum(ctx context.Context) error {
	c.flags.Bool("status", false, "describe the quorum in short (the default)")
	replication := c.flags.Bool("replication", false, "describe each node")
	return c.askNode(ctx, []string{"describe"}, func(ctx context.Context, server *kgo.Broker, isQuorum bool) error {
		cluster, err := describeCluster(ctx, server, isQuorum, false)
		if err != nil {
			return err
		}
		req := kmsg.NewPtrDescribeQuorumRequest()
		req.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: quorumapi.MetadataTopic, Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
		resp, err := req.RequestWith(ctx, server)
		if err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return cmp.Or(kerr.ErrorForCode(resp.ErrorCode), errors.New("the DescribeQuorum response has no metadata partition"))
		}
		p := resp.Topics[0].Partitions[0]
		at := slices.IndexFunc(p.CurrentVoters, func(v quorumReplica) bool { return v.ReplicaID == p.LeaderID })
		switch {
		case p.ErrorCode != 0 || at < 0:
			return cmp.Or(kerr.ErrorForCode(p.ErrorCode), errors.New("no controller is active"))
		case *replication:
			c.printReplication(p, at)
		default:
			c.printQuorum(cluster.ClusterID, resp, p.CurrentVoters[at])
		}
		return nil
	})
}

type quorumReplica = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

func (c *call) printReplication(p kmsg.DescribeQuorumResponseTopicPartition, leader int) {
	const row = "%-6v\t%-22v\t%-12v\t%-3v\t%-18v\t%-21v\t%v\t\n"
	c.printf(row, "NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status")
	voters := p.CurrentVoters
	for i, group := range [][]quorumReplica{{voters[leader]}, slices.Concat(voters[:leader], voters[leader+1:]), p.Observers} {
		for _, r := range group {
			c.printf(row, r.ReplicaID, base64.RawURLEncoding.EncodeToString(r.ReplicaDirectoryID[:]),
				r.LogEndOffset, voters[leader].LogEndOffset-r.LogEndOffset,
				r.LastFetchTimestamp, r.LastCaughtUpTimestamp, []string{"Leader", "Follower", "Observer"}[i])
		}
	}
}

func (c *call) printQuorum(id string, resp *kmsg.DescribeQuorumResponse, leader quorumReplica) {
	p := resp.Topics[0].Partitions[0]
	last, lagMs := slices.MinFunc(p.CurrentVoters, func(a, b quorumReplica) int { return cmp.Compare(a.LogEndOffset, b.LogEndOffset) }), int64(0)
	if last.LastCaughtUpTimestamp < 0 {
		lagMs = -1
	} else if last.LogEndOffset < leader.LogEndOffset {
		lagMs = leader.LastCaughtUpTimestamp - last.LastCaughtUpTimestamp
	}
	c.printf(`ClusterId:              %s
LeaderId:               %d
LeaderEpoch:            %d
HighWatermark:          %d
MaxFollowerLag:         %d
MaxFollowerLagTimeMs:   %d
CurrentVoters:          %s
CurrentObservers:       %s
`, id, p.LeaderID, p.LeaderEpoch, p.HighWatermark, leader.LogEndOffset-last.LogEndOffset,
		lagMs, replicaList(p.CurrentVoters, resp.Nodes), replicaList(p.Observers, nil))
}

func replicaList(replicas []quorumReplica, nodes []kmsg.DescribeQuorumResponseNode) string {
	var list []string
	for _, r := range replicas {
		item := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if r.ReplicaDirectoryID != [16]byte{} {
			item += fmt.Sprintf(`, "directoryId": %q`, base64.RawURLEncoding.EncodeToString(r.ReplicaDirectoryID[:]))
		}
		for _, n := range nodes {
			if n.NodeID == r.ReplicaID && len(n.Listeners) > 0 {
				l := n.Listeners[0]
				item += fmt.Sprintf(`, "endpoints": ["%s://%s"]`, l.Name, net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))))
			}
		}
		list = append(list, item+"}")
	}
	return "[" + strings.Join(list, ", ") + "]"
}
