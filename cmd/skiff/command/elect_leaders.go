package command

import (
	"context"

	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// elect requests preferred or unclean elections.
func (f *finder) elect(cmd *cobra.Command, kind controllerv1.ElectionType, names []string, dryRun bool) error {
	var partitions []*controllerv1.TopicPartition
	for _, name := range names {
		topic, partition, err := parsePartition(name)
		if err != nil {
			return err
		}
		partitions = append(partitions, &controllerv1.TopicPartition{Topic: topic, PartitionId: partition})
	}
	return f.mutate(cmd, dryRun, mutation{verb: "elect", send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
		resp, err := c.ElectLeaders(ctx, &controllerv1.ElectLeadersRequest{Context: requestContext("ElectLeaders"), Type: kind, Partitions: partitions, ValidateOnly: dryRun})
		out := outcome{dryRun: resp.GetRehearsal()}
		for _, p := range resp.GetPartitions() {
			out.items = append(out.items, item(partitionText(p.GetTopic(), p.GetPartitionId()), p.GetError()))
		}
		return out, err
	}})
}
