package command

import (
	"context"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/bench"
)

func (f *benchFlags) failover() *cobra.Command {
	cmd := &cobra.Command{
		Use: "failover", Short: "Kill the active controller and measure the time until a topic can be created", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.repeat(cmd, "active controller lost to next commit", func(c *bench.Cluster, ctx context.Context, _ int, s syscall.Signal) (time.Duration, error) {
				return c.Failover(ctx, s)
			})
		},
	}
	f.addPause(cmd)
	return cmd
}
