package command

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
)

// topicSummary is one topic in the output of list.
type topicSummary struct {
	Name            string `json:"name"`
	ID              string `json:"id"`
	Partitions      int    `json:"partitions"`
	Replicas        int    `json:"replication_factor"`
	UnderReplicated int    `json:"under_replicated"`
	Leaderless      int    `json:"leaderless"`
}

func (f *finder) topicList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List topics", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.asOf != "" {
				return f.listAsOf(cmd)
			}
			return f.kafkaReads(cmd, func(ctx context.Context, admin *kadm.Client) error {
				topics, err := admin.ListTopicsWithInternal(ctx)
				if err != nil {
					return err
				}
				list := []topicSummary{}
				for _, t := range topics.Sorted() {
					list = append(list, summarise(t))
				}
				return output.Print(cmd.OutOrStdout(), f.format, list, topicTable(list))
			})
		},
	}
}

func topicTable(list []topicSummary) output.Rows {
	table := output.Rows{Head: []string{"name", "id", "partitions", "replication factor", "under-replicated", "leaderless"}}
	for _, s := range list {
		table.Add(s.Name, s.ID, s.Partitions, s.Replicas, s.UnderReplicated, s.Leaderless)
	}
	return table
}

func summarise(t kadm.TopicDetail) topicSummary {
	s := topicSummary{Name: t.Topic, ID: topicID(t.ID), Partitions: len(t.Partitions)}
	for _, p := range t.Partitions {
		s.Replicas = max(s.Replicas, len(p.Replicas)) // partitions can differ during a reassignment
		if len(p.ISR) < len(p.Replicas) {
			s.UnderReplicated++
		}
		if p.Leader < 0 {
			s.Leaderless++
		}
	}
	return s
}

// listAsOf lists the topics at the time of --as-of, from the quorum's history.
func (f *finder) listAsOf(cmd *cobra.Command) error {
	img, err := f.publicImage(cmd)
	if err != nil {
		return err
	}
	list := []topicSummary{}
	for t := range img.Topics() {
		list = append(list, summariseAsOf(t))
	}
	return output.Print(cmd.OutOrStdout(), f.format, list, topicTable(list))
}

func summariseAsOf(t *fsm.Topic) topicSummary {
	s := topicSummary{Name: t.Name(), ID: idText(t), Partitions: int(t.NumPartitions())}
	for _, p := range t.Partitions() {
		s.Replicas = max(s.Replicas, len(p.Replicas))
		if len(p.ISR) < len(p.Replicas) {
			s.UnderReplicated++
		}
		if p.Leader < 0 {
			s.Leaderless++
		}
	}
	return s
}
