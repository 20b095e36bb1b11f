package bundle

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/txn"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

// changesMax keeps the history within fileBytesMax. A change takes about 600 bytes.
const changesMax = 30_000

// members holds the nodes that the cluster has named. Each field may be empty.
type members struct {
	clusterID string
	quorum    []inspect.Node
	brokers   []inspect.Broker
}

// readCluster stores the data that the commands of the same names print.
func (c *collector) readCluster(ctx context.Context) (found members) {
	var servedID string
	parts := append(c.brokerParts(&found, &servedID),
		jsonPart(c, "doctor.json", func(ctx context.Context) (r inspect.Result[*doctor.Report], err error) {
			r.Value, err = doctor.Examine(ctx, c.cluster)
			return r, err
		}),
		jsonPart(c, "quorum.json", func(ctx context.Context) (r inspect.Result[doctor.Quorum], err error) {
			r.Value, err = doctor.ExamineQuorum(ctx, c.cluster)
			found.quorum, found.clusterID = r.Value.Nodes, r.Value.ClusterID
			return r, err
		}),
		jsonPart(c, "reassignments.json", func(ctx context.Context) (inspect.Result[[]inspect.Move], error) { return c.cluster.Moves(ctx, "") }),
		jsonPart(c, "history.json", c.history),
	)
	c.run(ctx, len(parts), parts)
	if c.cluster.HasQuorum() && len(found.brokers) == 0 && len(c.Cluster.Brokers) > 0 { // brokers keep serving without a quorum
		onlyBrokers := c.Cluster
		onlyBrokers.Controllers = nil
		c.cluster.Close()
		c.cluster = inspect.New(onlyBrokers)
		parts = c.brokerParts(&found, &servedID)
		c.run(ctx, len(parts), parts)
	}
	found.clusterID = cmp.Or(found.clusterID, servedID)
	return found
}

// brokerParts returns the parts that also work with only the addresses of brokers.
func (c *collector) brokerParts(found *members, clusterID *string) []func(context.Context) {
	return []func(context.Context){
		jsonPart(c, "brokers.json", func(ctx context.Context) (inspect.Result[[]inspect.Broker], error) {
			r, err := c.cluster.Brokers(ctx, "")
			found.brokers = r.Value
			return r, err
		}),
		jsonPart(c, "topics.json", func(ctx context.Context) (inspect.Result[[]inspect.Topic], error) { return c.topics(ctx, clusterID) }),
		jsonPart(c, "groups.json", groups.NewMonitor(c.cluster, nil).List),
		jsonPart(c, "transactions.json", func(ctx context.Context) (inspect.Result[[]txn.ListedTransaction], error) {
			return txn.List(ctx, c.cluster, nil)
		}),
	}
}

// topics prefers the quorum's metadata, which is there even if all brokers are down. Without a quorum it asks the
// brokers, and also sets the cluster id.
func (c *collector) topics(ctx context.Context, clusterID *string) (r inspect.Result[[]inspect.Topic], err error) {
	if !c.cluster.HasQuorum() {
		if _, err := c.cluster.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
			served, err := admin.BrokerMetadata(ctx)
			*clusterID = served.Cluster
			return err
		}); err != nil {
			return r, err
		}
		return c.cluster.DescribeTopics(ctx, nil)
	}
	img, err := c.cluster.ImageAt(ctx, "")
	if err != nil {
		return r, err
	}
	r.Value = []inspect.Topic{}
	for t := range img.Value.Topics() {
		r.Value = append(r.Value, inspect.TopicOf(img.Value, t))
	}
	if r.Warnings, err = c.cluster.MeasureTopics(ctx, img.Value, r.Value); err != nil {
		r.Warnings = append(r.Warnings, fmt.Sprint("offsets and sizes are missing: ", err))
	}
	r.Warnings = append(r.Warnings, img.Warnings...)
	return r, nil
}

func (c *collector) history(ctx context.Context) (inspect.Result[[]inspect.Change], error) {
	h, err := c.cluster.History(ctx, &quorumv1.HistoryRequest{})
	r := inspect.Result[[]inspect.Change]{Value: h.Value.Changes, Warnings: append(h.Warnings, h.Value.Notes...)}
	if older := len(r.Value) - changesMax; older > 0 {
		r.Value, r.Warnings = r.Value[older:], append(r.Warnings, fmt.Sprintf("%d older changes are left out", older))
	}
	return r, err
}

// dynamicConfigs returns a part with a broker's response to DescribeConfigs, which includes the dynamic configs.
func (c *collector) dynamicConfigs(id int32) func(context.Context) {
	return jsonPart(c, fmt.Sprintf("broker-%d/dynamic-config.json", id), func(ctx context.Context) (r inspect.Result[[]inspect.ConfigValue], err error) {
		r.Warnings, err = c.cluster.WithAdmin(ctx, func(ctx context.Context, admin *inspect.Admin) error {
			results, err := admin.DescribeBrokerConfigs(ctx, id)
			if err != nil {
				return err
			}
			described, err := results.On(fmt.Sprint(id), func(r *kadm.ResourceConfig) error { return r.Err })
			r.Value = inspect.ConfigValuesOf(described)
			return err
		})
		return r, err
	})
}
