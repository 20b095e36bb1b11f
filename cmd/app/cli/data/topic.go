package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/fsm/topicconfig"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// TopicCommand manages topics. create, list, describe and delete use the Kafka protocol, so they see what clients see.
func TopicCommand() *cobra.Command {
	cmd := session.ParentCommand("topic", "Manage topics, and write and read their records")
	s := session.New(cmd)
	cmd.AddCommand(topicCreate(s), s.AsOfFlag(topicList(s)),
		s.AsOfFlag(topicDescribe(s)), topicAlter(s), topicDelete(s), topicUndelete(s))
	cmd.AddCommand(topicProduce(s), topicConsume(s), topicTrim(s))
	return cmd
}

// topicID formats a topic id. It returns "" if the broker sent none.
func topicID(id kadm.TopicID) string {
	if id == (kadm.TopicID{}) {
		return ""
	}
	return fsm.UUID(id).String()
}

func topicList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List topics", Args: session.NoArgs,
		Long: `List the topics that you may describe. RF is the replication factor. SIZE is the size of one copy;
-o wide adds the size of all replicas. Sizes need Describe on the cluster; without that right the
command leaves them out.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := listTopics(s, cmd)
			if err != nil {
				return err
			}
			table := output.Rows{
				Head: []string{"name", "id", "partitions", "rf", "under-replicated", "leaderless", "size", "on disk"},
				Wide: []string{"id", "on disk"},
			}
			for _, topic := range list {
				table.Add(topic.Name, topic.ID, topic.Partitions, topic.Replicas, topic.UnderReplicated,
					topic.Leaderless, session.KnownSize(topic.SizeBytes), session.KnownSize(topic.DiskBytes))
				table.Note(mirrorText(topic.Mirror))
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, session.WithoutEmpty(table, "size"))
		},
	}
}

func listTopics(s *session.Session, cmd *cobra.Command) ([]inspect.ListedTopic, error) {
	if s.AsOf == "" {
		ctx, cancel := s.WithTimeout(cmd)
		defer cancel()
		return session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]inspect.ListedTopic], error) { return c.Topics(ctx) })
	}
	img, err := s.PublicImage(cmd)
	if err != nil {
		return nil, err
	}
	list := []inspect.ListedTopic{}
	for t := range img.Topics() {
		list = append(list, inspect.TopicOf(img, t).Listed())
	}
	return list, nil
}

func topicDescribe(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "describe NAME...", Short: "Describe topics and their partitions", Args: session.AtLeastOneArg,
		Long: `Describe topics and their partitions. START is the log start offset, END the high watermark, and SIZE
the size of the largest replica. -o wide adds the lag of each replica, in offsets.

The command needs Describe on the topic. Sizes need Describe on the cluster, and configs need
DescribeConfigs on the topic; without these rights it leaves them out. --as-of shows no offsets or sizes.`,
		RunE: func(cmd *cobra.Command, names []string) error {
			if s.AsOf != "" {
				return describeAsOf(s, cmd, names)
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			list, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]inspect.Topic], error) { return c.DescribeTopics(ctx, names) })
			if err != nil {
				return err
			}
			var failed session.Failures
			list = slices.DeleteFunc(list, func(t inspect.Topic) bool {
				if t.Err != nil {
					failed.Add(t.Name, t.Err, "")
				}
				return t.Err != nil
			})
			return failed.Report(cmd.OutOrStdout(), s.Format, list, partitionTable(list))
		},
	}
}

// describeAsOf describes topics at the time of --as-of.
func describeAsOf(s *session.Session, cmd *cobra.Command, names []string) error {
	img, err := s.PublicImage(cmd)
	if err != nil {
		return err
	}
	var list []inspect.Topic
	var failed session.Failures
	for _, name := range names {
		if t, ok := img.TopicByName(name); ok {
			list = append(list, inspect.TopicOf(img, t))
			continue
		}
		missing := session.MissingAsOf(img, name)
		failed.Fix = missing.Fix
		failed.Add(name, errors.New(missing.Cause), "")
	}
	return failed.Report(cmd.OutOrStdout(), s.Format, list, partitionTable(list))
}

func partitionTable(list []inspect.Topic) output.Rows {
	table := output.Rows{
		Head: []string{"partition", "leader", "leader epoch", "replicas", "isr", "offline", "replica lag", "start", "end", "size"},
		Wide: []string{"leader epoch", "offline", "replica lag"}, Spill: []string{"start"},
	}
	for _, t := range list {
		for _, p := range t.Partitions {
			lags := make([]string, len(p.Logs))
			for i, log := range p.Logs {
				lags[i] = cmp.Or(session.OrEmpty(log.Lag), "-")
			}
			table.Add(fmt.Sprintf("%s-%d", t.Name, p.Partition), p.Leader, p.LeaderEpoch,
				session.IDs(p.Replicas), session.IDs(p.ISR), session.IDs(p.Offline),
				strings.Join(lags,
					","), session.OrEmpty(p.StartOffset), session.OrEmpty(p.EndOffset), session.KnownSize(p.SizeBytes))
		}
		table.Note(mirrorText(t.Mirror))
		if len(t.Configs) > 0 {
			table.Note("configs: " + configsText(t))
		}
	}
	return session.WithoutEmpty(table, "start", "end", "size")
}

func mirrorText(mirror string) string {
	if mirror == "" {
		return ""
	}
	return "read-only: follows mirror " + mirror
}

// configsText lists the topic's own configs, and marks those that do not do what they say.
func configsText(t inspect.Topic) string {
	var configs []string
	for _, key := range slices.Sorted(maps.Keys(t.Configs)) {
		config := key + "=" + t.Configs[key]
		n, _ := strconv.Atoi(strings.TrimSpace(t.Configs[key])) // 0 for other types
		if k, ok := topicconfig.Lookup(key); ok && k.NoEffect != "" {
			config += " (no effect)"
		} else if key == topicconfig.MinInSyncReplicas && len(t.Partitions) > 0 && len(t.Partitions[0].Replicas) < n {
			config += " (capped at the replication factor)"
		}
		configs = append(configs, config)
	}
	return strings.Join(configs, " ")
}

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
					created = append(created,
						createdTopic{Name: a.Topic, ID: topicID(a.ID), Partitions: a.NumPartitions, Replicas: a.ReplicationFactor})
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
	cmd.Flags().Int16Var(&replicas, "replication-factor", -1,
		"number of replicas per partition; -1 uses the cluster's default")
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
	return s.Mutate(cmd, true, session.Mutation{Verb: "create topics",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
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

func topicDelete(s *session.Session) *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use: "delete NAME...", Short: "Delete topics and all their records", Args: session.AtLeastOneArg,
		RunE: func(cmd *cobra.Command, names []string) error {
			if dryRun {
				return dryRunDelete(s, cmd, names)
			}
			if err := s.CheckProfile(); err != nil { // the profile must appear before the question
				return err
			}
			if !yes {
				if err := session.Confirm(cmd, fmt.Sprintf("delete %s with all records?", strings.Join(names, ", "))); err != nil {
					return err
				}
			}
			return s.WithAdmin(cmd, func(ctx context.Context, admin *inspect.Admin) error {
				results, err := admin.DeleteTopics(ctx, names...)
				if err != nil {
					return err
				}
				deleted := []string{}
				var failed session.Failures
				table := output.Rows{Head: []string{"deleted"}}
				for _, a := range results.Sorted() {
					if a.Err != nil {
						failed.Add(a.Topic, a.Err, a.ErrMessage)
						continue
					}
					deleted = append(deleted, a.Topic)
					table.Add(a.Topic)
				}
				return failed.Report(cmd.OutOrStdout(), s.Format, deleted, table)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "skip the confirmation prompt (there is no prompt if stdin is not a terminal)")
	return session.DryRunFlag(cmd, &dryRun)
}

// dryRunDelete sends the dry run directly to the controller, because Kafka's DeleteTopics has no validate-only mode.
func dryRunDelete(s *session.Session, cmd *cobra.Command, names []string) error {
	return s.Mutate(cmd, true, session.Mutation{Verb: "delete topics",
		Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
			req := &controllerv1.DeleteTopicsRequest{Context: session.RequestContext("DeleteTopics"), ValidateOnly: dryRun}
			for _, name := range names {
				req.Topics = append(req.Topics, &controllerv1.DeletableTopic{Name: name})
			}
			resp, err := c.DeleteTopics(ctx, req)
			var out session.Outcome
			for _, t := range resp.GetTopics() {
				out.Items = append(out.Items, session.Item(fmt.Sprintf("topic %s", t.GetName()), t.GetError()))
			}
			out.DryRun = resp.GetDryRun()
			return out, err
		}})
}
