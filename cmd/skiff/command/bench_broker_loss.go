package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/bench"
)

func (f *benchFlags) brokerLoss() *cobra.Command {
	cmd := &cobra.Command{
		Use: "broker-loss", Short: "Kill a broker and measure the time until its partitions have new leaders", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.repeat(cmd, "broker lost to live leaders everywhere", (*bench.Cluster).BrokerLoss)
		},
	}
	f.addPause(cmd)
	return cmd
}
