package command

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/inspect"
	"github.com/skiffmq/skiff/cmd/inspect/explain"
	"github.com/skiffmq/skiff/cmd/skiff/output"
)

// movingPartition is one partition in the output of list.
type movingPartition struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Leader    int32    `json:"leader"`
	Replicas  []int32  `json:"replicas"`
	ISR       []int32  `json:"isr"`
	Adding    []int32  `json:"adding"`
	Removing  []int32  `json:"removing"`
	Waits     []string `json:"waits_for"`
}

func (f *finder) reassignList() *cobra.Command {
	return f.asOfFlag(&cobra.Command{
		Use: "list", Short: "List running reassignments and what they are waiting for", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			facts, err := readCluster(f, func(c *inspect.Cluster) (inspect.Result[explain.Facts], error) { return c.FencingFacts(ctx, f.asOf) })
			if err != nil {
				return err
			}
			list := []movingPartition{}
			table := output.Rows{
				Head: []string{"topic", "partition", "leader", "replicas", "isr", "adding", "removing", "waits for"},
				Wide: []string{"leader", "isr"}, Below: []string{"waits for"},
			}
			for topic := range facts.Image.Topics() {
				for i, p := range topic.Partitions() {
					if len(p.Adding)+len(p.Removing) == 0 {
						continue
					}
					m := movingPartition{
						Topic: topic.Name(), Partition: i, Leader: p.Leader, Replicas: p.Replicas, ISR: p.ISR,
						Adding: append([]int32{}, p.Adding...), Removing: append([]int32{}, p.Removing...), Waits: explain.Waits(facts, p),
					}
					list = append(list, m)
					table.Add(m.Topic, m.Partition, m.Leader, ids(m.Replicas), ids(m.ISR), ids(m.Adding), ids(m.Removing), strings.Join(m.Waits, "; "))
				}
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	})
}
