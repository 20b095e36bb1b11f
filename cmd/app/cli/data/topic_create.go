package data

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// createdTopic is one topic in the output of create.
type createdTopic struct {
	Name       string `json:"name"`
	ID         string `json:"id"`
	Partitions int32  `json:"partitions"`
	Replicas   int16  `json:"replication_factor"`
}

func topicCreate(s *session.Session) *cobra.Command {
	partitions, replicas := int32(-1), int16(-1)
	var settings []string
	dryRun := false
	cmd := &cobra.Command{
		Use: "create NAME...", Short: "Create topics", Args: session.AtLeastOneArg,
		Example: "  skiff topic create orders --partitions 6 --replication-factor 3 --config min.insync.replicas=2",
		RunE: func(cmd *cobra.Command, names []string) error {
			configs, err := parseSettings(settings)
			if err != nil {
				return err
			}
			if limit := controller.DefaultLimits().MaxPartitionsPerRequest; int64(partitions) > limit {
				return exit.Usage(fmt.Sprintf("create the topic with fewer partitions, then add more with `skiff topic alter %s --partitions N`, at most %d at a time", names[0], limit),
					"--partitions %d: one request can create at most %d", partitions, limit)
			}
			if dryRun {
				return dryRunCreate(s, cmd, names, partitions, replicas, configs)
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				results, err := admin.CreateTopics(ctx, partitions, replicas, configs, names...)
				if err != nil {
					return err
				}
				var created []createdTopic
				var failed session.Failures
				table := output.Rows{Head: []string{"name", "id", "partitions", "replication factor"}}
				for _, a := range results.Sorted() {
					if a.Err != nil {
						failed.Add(a.Topic, a.Err, a.ErrMessage)
						continue
					}
					created = append(created, createdTopic{Name: a.Topic, ID: topicID(a.ID), Partitions: a.NumPartitions, Replicas: a.ReplicationFactor})
					table.Add(a.Topic, topicID(a.ID), a.NumPartitions, a.ReplicationFactor)
				}
				if len(created) > 0 {
					for _, line := range configWarnings(topicconfig.Lookup, configs) {
						fmt.Fprintln(output.Escape(cmd.ErrOrStderr()), line)
					}
				}
				return failed.Report(cmd.OutOrStdout(), s.Format, created, table)
			})
		},
	}
	cmd.Flags().Int32Var(&partitions, "partitions", -1, "number of partitions; -1 uses the cluster's default")
	cmd.Flags().Int16Var(&replicas, "replication-factor", -1, "number of replicas per partition; -1 uses the cluster's default")
	cmd.Flags().StringArrayVar(&settings, "config", nil, "set a topic config, as `KEY=VALUE` (repeatable)")
	return session.DryRunFlag(cmd, &dryRun)
}

// parseSettings parses KEY=VALUE pairs and rejects duplicate keys.
func parseSettings(settings []string) (map[string]*string, error) {
	configs := make(map[string]*string)
	for _, s := range settings {
		key, value, found := strings.Cut(s, "=")
		if !found || key == "" {
			return nil, exit.Usage("write --config key=value", "--config %q is not key=value", s)
		}
		if _, twice := configs[key]; twice {
			return nil, exit.Usage("set each key once", "--config %s is given twice", key)
		}
		configs[key] = &value
	}
	return configs, nil
}

// dryRunCreate sends the dry run directly to the controller, because the Kafka protocol cannot return its details.
func dryRunCreate(s *session.Session, cmd *cobra.Command, names []string, partitions int32, replicas int16, configs map[string]*string) error {
	return s.Mutate(cmd, true, session.Mutation{Verb: "create topics", Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
		req := &controllerv1.CreateTopicsRequest{Context: session.RequestContext("CreateTopics"), ValidateOnly: dryRun}
		for _, name := range names {
			topic := &controllerv1.CreatableTopic{Name: name, NumPartitions: partitions, ReplicationFactor: int32(replicas)}
			for _, key := range slices.Sorted(maps.Keys(configs)) {
				topic.Configs = append(topic.Configs, &controllerv1.TopicConfig{Key: key, Value: configs[key]})
			}
			req.Topics = append(req.Topics, topic)
		}
		resp, err := c.CreateTopics(ctx, req)
		var out session.Outcome
		for _, t := range resp.GetTopics() {
			out.Items = append(out.Items, session.Item("topic "+t.GetName(), t.GetError()))
		}
		out.DryRun = resp.GetDryRun()
		return out, err
	}})
}
