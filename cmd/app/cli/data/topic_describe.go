package data

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm/topicconfig"
)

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
			table.Add(fmt.Sprintf("%s-%d", t.Name, p.Partition), p.Leader, p.LeaderEpoch, session.IDs(p.Replicas), session.IDs(p.ISR), session.IDs(p.Offline),
				strings.Join(lags, ","), session.OrEmpty(p.StartOffset), session.OrEmpty(p.EndOffset), session.KnownSize(p.SizeBytes))
		}
		if len(t.Configs) > 0 {
			table.Note("configs: " + configsText(t))
		}
	}
	return session.WithoutEmpty(table, "start", "end", "size")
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
