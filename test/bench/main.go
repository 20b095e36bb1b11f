// Command bench measures a local cluster that `skiff up` runs. It prints every run and asserts nothing.
//
//	go run ./test/bench failover      kill the active controller; time until a topic can be created
//	go run ./test/bench broker-loss   kill a broker; time until its partitions have new leaders
//	go run ./test/bench idle          the CPU and memory use of each idle process
//
// The scripts in this directory compare Skiff with Apache Kafka and etcd.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/test/bench/measure"
)

var (
	data = pflag.String("data", cmp.Or(os.Getenv("SKIFF_DATA"), "skiff-data"),
		"`DIRECTORY` of the local cluster (env SKIFF_DATA)")
	runs   = pflag.IntP("runs", "n", 20, "number of runs")
	pause  = pflag.Bool("pause", false, "pause the process (SIGSTOP) instead of killing it (SIGKILL)")
	warmup = pflag.Duration("settle", 30*time.Second, "idle: how long to wait before measuring")
	span   = pflag.Duration("span", time.Minute, "idle: how long to measure")
)

var errUsage = errors.New(
	"want one of failover, broker-loss and idle, with a positive -n and --span; --help lists the flags")

func main() {
	pflag.Parse()
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if pflag.NArg() != 1 || *runs < 1 || *span <= 0 {
		return errUsage
	}
	cluster, err := measure.Attach(*data)
	if err != nil {
		return err
	}
	switch pflag.Arg(0) {
	case "failover":
		return repeat("active controller lost to next commit", func(_ int, s syscall.Signal) (time.Duration, error) {
			return cluster.Failover(ctx, s)
		})
	case "broker-loss":
		return repeat("broker lost to live leaders everywhere", func(n int, s syscall.Signal) (time.Duration, error) {
			return cluster.BrokerLoss(ctx, n, s)
		})
	case "idle":
		return idle(ctx, cluster)
	}
	return errUsage
}

// repeat runs a benchmark and prints the results. If a run fails, it still prints the earlier ones.
func repeat(what string, once func(n int, s syscall.Signal) (time.Duration, error)) error {
	signal, how := syscall.SIGKILL, "SIGKILL"
	if *pause {
		signal, how = syscall.SIGSTOP, "SIGSTOP"
	}
	var results measure.Runs
	for n := range *runs {
		took, err := once(n, signal)
		if err != nil {
			return errors.Join(results.Print(os.Stdout, what),
				fmt.Errorf("run %d of %d: %w; check `skiff node list` and the logs in %s", n+1, *runs, err, *data))
		}
		results = append(results, took)
	}
	return results.Print(os.Stdout, fmt.Sprintf("%s (%s)", what, how))
}

func idle(ctx context.Context, cluster *measure.Cluster) error {
	for range *runs {
		processes, err := cluster.Processes(ctx)
		if err != nil {
			return fmt.Errorf("%w; start it with `skiff node restart NAME`", err)
		}
		figures, err := measure.Idle(ctx, processes, *warmup, *span)
		if err != nil {
			return err
		}
		if err := measure.PrintIdle(os.Stdout, figures); err != nil {
			return err
		}
	}
	return nil
}
