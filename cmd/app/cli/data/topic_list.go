package data

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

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
				table.Add(topic.Name, topic.ID, topic.Partitions, topic.Replicas, topic.UnderReplicated, topic.Leaderless, session.KnownSize(topic.SizeBytes), session.KnownSize(topic.DiskBytes))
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
