package command

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/bench"
	"github.com/skiffmq/skiff/internal/exit"
)

// benchFlags are the flags of every benchmark.
type benchFlags struct {
	data  string
	runs  int
	pause bool
}

func benchCommand() *cobra.Command {
	f := &benchFlags{}
	cmd := parentCommand("bench", "Benchmark a local cluster started by `skiff up`")
	cmd.PersistentFlags().StringVar(&f.data, "data", dataDefault(), "`DIRECTORY` of the local cluster (env SKIFF_DATA)")
	cmd.PersistentFlags().IntVarP(&f.runs, "runs", "n", 20, "number of runs")
	cmd.AddCommand(f.failover(), f.brokerLoss(), f.idle())
	return cmd
}

func (f *benchFlags) addPause(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&f.pause, "pause", false, "pause the process (SIGSTOP) instead of killing it (SIGKILL)")
}

// measurement performs run number n of a benchmark, using signal s to cause the failure.
type measurement func(c *bench.Cluster, ctx context.Context, n int, s syscall.Signal) (time.Duration, error)

// repeat runs a benchmark and prints the results. If a run fails, it still prints the earlier ones.
func (f *benchFlags) repeat(cmd *cobra.Command, what string, run measurement) error {
	if f.runs < 1 {
		return exit.Usage("-n 20", "-n is %d, and must be at least 1", f.runs)
	}
	cluster, err := bench.Attach(f.data)
	if err != nil {
		return err
	}
	signal, how := syscall.SIGKILL, "SIGKILL"
	if f.pause {
		signal, how = syscall.SIGSTOP, "SIGSTOP"
	}
	var runs bench.Runs
	for n := range f.runs {
		took, err := run(cluster, cmd.Context(), n, signal)
		if err != nil {
			_ = runs.Print(cmd.OutOrStdout(), what) // the run's error is more useful than a print error
			return exit.Failed("check `skiff node list` and the logs in the data directory", "run %d of %d: %v", n+1, f.runs, err)
		}
		runs = append(runs, took)
	}
	return runs.Print(cmd.OutOrStdout(), fmt.Sprintf("%s (%s)", what, how))
}
