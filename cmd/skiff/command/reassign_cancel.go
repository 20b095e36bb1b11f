package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func (f *finder) reassignCancel() *cobra.Command {
	dryRun, all := false, false
	cmd := &cobra.Command{
		Use: "cancel TOPIC-PARTITION...", Short: "Cancel running reassignments", Args: partitionNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			if all == (len(args) > 0) {
				return config.Usage("pass either partition names or --all", "missing or conflicting selection of partitions")
			}
			var moves []*controllerv1.Reassignment
			for _, arg := range args {
				topic, partition, err := parsePartition(arg)
				if err != nil {
					return err
				}
				moves = append(moves, &controllerv1.Reassignment{Topic: topic, PartitionId: partition})
			}
			if all {
				img, err := f.image(cmd)
				if err != nil {
					return err
				}
				moves = allMoving(img)
			}
			return f.mutate(cmd, dryRun, alterReassignments("cancel", moves))
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "cancel all running reassignments")
	return dryRunFlag(cmd, &dryRun)
}

func allMoving(img *fsm.Image) []*controllerv1.Reassignment {
	var moves []*controllerv1.Reassignment
	for topic := range img.Topics() {
		for i, p := range topic.Partitions() {
			if len(p.Adding)+len(p.Removing) > 0 {
				moves = append(moves, &controllerv1.Reassignment{Topic: topic.Name(), PartitionId: i})
			}
		}
	}
	return moves
}
