package data

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/advice"
	"github.com/skiffmq/skiff/cmd/app/viabroker"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	metadatav1 "github.com/skiffmq/skiff/proto/metadata/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// topicAlter adds partitions and changes configs, in two requests. It validates the configs first, because added
// partitions cannot be removed if the second request fails.
func topicAlter(s *session.Session) *cobra.Command {
	var partitions int32
	var settings, removed []string
	dryRun := false
	cmd := &cobra.Command{
		Use: "alter NAME", Short: "Add partitions to a topic, or change its configs", Args: session.OneArg,
		Example: "  skiff topic alter orders --partitions 12 --dry-run\n  skiff topic alter orders --config retention.ms=86400000 --delete-config segment.bytes",
		RunE: func(cmd *cobra.Command, args []string) error {
			changes, err := configChanges("set", settings)
			if err != nil {
				return err
			}
			less, err := configChanges("unset", removed)
			if err != nil {
				return err
			}
			changes = append(changes, less...)
			if partitions == 0 && len(changes) == 0 {
				return exit.Usage(cmd.CommandPath()+" --help", "nothing to change: pass --partitions, --config or --delete-config")
			}
			topic := configTarget{kind: metadatav1.ConfigResourceType_CONFIG_RESOURCE_TYPE_TOPIC, name: args[0]}
			if err := checkUnset(s, cmd, topic, removed); err != nil {
				return err
			}
			grow, configure := addPartitions(args[0], partitions), alterConfigs(s, topic, changes)
			switch {
			case len(changes) == 0:
				return s.Mutate(cmd, dryRun, grow)
			case partitions == 0:
				return s.Mutate(cmd, dryRun, configure)
			}
			if err := s.Validate(cmd, configure); err != nil {
				return err
			}
			return s.Mutate(cmd, dryRun, grow, configure)
		},
	}
	cmd.Flags().Int32Var(&partitions, "partitions", 0, "new total number of partitions; it can only grow")
	cmd.Flags().StringArrayVar(&settings, "config", nil, "set a topic config, as `KEY=VALUE` (repeatable)")
	cmd.Flags().StringArrayVar(&removed, "delete-config", nil, "reset the config `KEY` to its default (repeatable)")
	return session.DryRunFlag(cmd, &dryRun)
}

func addPartitions(topic string, count int32) session.Mutation {
	topics := []*controllerv1.GrowingTopic{{Name: topic, Count: count}}
	return session.Mutation{Verb: "add partitions",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			resp, err := c.CreatePartitions(ctx, &controllerv1.CreatePartitionsRequest{
				Context: session.RequestContext("CreatePartitions"), ValidateOnly: dryRun,
				Topics: topics,
			})
			var out session.Outcome
			for _, t := range resp.GetTopics() {
				out.Items = append(out.Items, session.Item("topic "+t.GetName(), t.GetError()))
				if back := t.GetReturned(); len(back) > 0 {
					out.Notes = append(out.Notes, fmt.Sprintf("partitions %v of topic %s existed before; their records are recovered from the brokers", back, t.GetName()))
				}
			}
			out.DryRun = resp.GetDryRun()
			if client.CodeOf(err) == controllerv1.ErrorCode_ERROR_CODE_POLICY_VIOLATION {
				err = advice.WithFix(advice.QuorumError("add partitions", err), "add the partitions in several smaller steps")
			}
			return out, err
		}, SendViaBroker: func(ctx context.Context, b viabroker.Client, validateOnly bool) (out session.Outcome, _ error) {
			resp, err := b.CreatePartitions(ctx, &controllerv1.CreatePartitionsRequest{ValidateOnly: validateOnly, Topics: topics})
			for _, t := range resp.GetTopics() {
				out.Items = append(out.Items, session.Item("topic "+t.GetName(), t.GetError()))
			}
			return out, err
		}}
}
