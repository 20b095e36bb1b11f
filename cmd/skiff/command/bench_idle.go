package command

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/bench"
	"github.com/skiffmq/skiff/internal/exit"
)

func (f *benchFlags) idle() *cobra.Command {
	var warmup, span time.Duration
	cmd := &cobra.Command{
		Use: "idle", Short: "Measure the CPU and memory use of each idle process", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.runs < 1 || span <= 0 {
				return exit.Usage("-n 1 --span 60s", "-n is %d and --span %v; both must be positive", f.runs, span)
			}
			cluster, err := bench.Attach(f.data)
			if err != nil {
				return err
			}
			for range f.runs {
				if err := idleOnce(cmd, cluster, warmup, span); err != nil {
					return err
				}
			}
			return nil
		},
	}
	cmd.Flags().DurationVar(&warmup, "settle", 30*time.Second, "how long to wait before measuring")
	cmd.Flags().DurationVar(&span, "span", time.Minute, "how long to measure")
	return cmd
}

func idleOnce(cmd *cobra.Command, cluster *bench.Cluster, warmup, span time.Duration) error {
	processes, err := cluster.Processes(cmd.Context())
	if err != nil {
		return exit.Failed("start the stopped nodes with `skiff node restart NAME`", "%v", err)
	}
	figures, err := bench.Idle(cmd.Context(), processes, warmup, span)
	if err != nil {
		return exit.Failed("`skiff node list` shows which processes are running", "%v", err)
	}
	return bench.PrintIdle(cmd.OutOrStdout(), figures)
}
