package diagnose

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

// ExplainCommand returns `skiff explain`.
func ExplainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain TOPIC[-PARTITION] | broker ID | group NAME",
		Short: "Explain the state of a topic, partition, broker or group, and how to fix it",
		Long: `Explain why a partition has its current leader and ISR, why a broker is fenced, or why a topic
cannot be created. The output also shows what must happen for that state to change.

For a consumer group, explain whether it is healthy, stuck, slow, without members or rebalancing,
and which member causes that. If one sample is not enough, the command watches the group for up to a
minute, or for --timeout if that is given.

Exits with 10 if the topic, partition, broker or group is unhealthy.`,
		Example: "  skiff explain orders-3\n  skiff explain broker 2\n  skiff explain group billing\n  skiff explain orders --partitions 6 --replication-factor 3\n  skiff explain orders-3 --as-of 15m",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exit.Usage("specify TOPIC, TOPIC-PARTITION, broker ID or group NAME", "missing argument")
			}
			if namesGroup(args) {
				return session.NonEmptyArgs(cmd, args)
			}
			_, err := historyRequest(args, "", "") // explain accepts the same arguments as history
			return err
		},
	}
	s := session.New(cmd)
	s.AsOfFlag(cmd)
	var q doctor.Question
	cmd.Flags().Int32Var(&q.NewPartitions, "partitions", -1,
		"if the topic does not exist, check creating it with this many partitions; -1 uses the cluster's default")
	cmd.Flags().Int16Var(&q.NewReplicas, "replication-factor", -1,
		"if the topic does not exist, check creating it with this many replicas; -1 uses the cluster's default")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if namesGroup(args) {
			return explainGroup(s, cmd, args[1])
		}
		subject, err := historyRequest(args, "", "")
		if err != nil {
			return err
		}
		q.Broker, q.Topic, q.Partition, q.Moment = subject.BrokerId, subject.GetTopic(), subject.PartitionId, s.AsOf
		ctx, cancel := s.WithTimeout(cmd)
		defer cancel()
		list, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[[]explain.Explanation], error) {
			return doctor.Explain(ctx, c, q)
		})
		if err != nil {
			return err
		}
		return printExplanations(cmd, s.Format, list)
	}
	return cmd
}

// printExplanations prints the list, and returns exit code 10 if any subject is unhealthy.
func printExplanations(cmd *cobra.Command, format output.Format, list []explain.Explanation) error {
	var table output.Rows
	unhealthy := ""
	for _, e := range list {
		table.Add(e.Subject + ": " + e.State) // as a column, a long name would leave no room for the causes
		var notes []string
		for _, f := range e.Findings {
			if !f.IsProblem() && !slices.Contains(e.Because, f.Cause) {
				notes = append(notes, f.String())
			}
		}
		for _, part := range []struct {
			name  string
			lines []string
		}{{"because", e.Because}, {"needs", e.Needs}, {"note", notes}, {"history", e.Story}} {
			for _, line := range part.lines {
				table.Add("  "+part.name, line)
			}
		}
		if !e.Healthy && unhealthy == "" {
			unhealthy = e.Subject
		}
	}
	if err := output.Print(cmd.OutOrStdout(), format, list, table); err != nil {
		return err
	}
	if unhealthy != "" {
		return &exit.Error{Code: exit.CodeUnhealthy, Cause: unhealthy + " is unhealthy"}
	}
	return nil
}

// explainGroupFor is the time for which `explain group` watches at most, unless --timeout is given.
const explainGroupFor = time.Minute

// namesGroup reports whether the arguments of explain are "group NAME". A single "group" is a topic.
func namesGroup(args []string) bool { return len(args) == 2 && args[0] == "group" }

func explainGroup(s *session.Session, cmd *cobra.Command, name string) error {
	for _, flag := range []string{"as-of", "partitions", "replication-factor"} {
		if cmd.Flags().Changed(flag) {
			return exit.Usage("leave it out; only the current state of a group is known", "--%s does not apply to a group", flag)
		}
	}
	limit := explainGroupFor
	if cmd.Flags().Changed("timeout") {
		limit = s.Timeout
	}
	s.Stderr = cmd.ErrOrStderr()
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	g, err := session.ReadCluster(s, func(c *inspect.Cluster) (inspect.Result[lag.Group], error) {
		return groups.NewMonitor(c, nil).Explain(ctx, name, func() { fmt.Fprintf(s.Stderr, "watching the group's commits for up to %s\n", limit) })
	})
	e := g.Explanation()
	if err != nil { // a refusal can be the reason why the group does not exist
		g, e = lag.Group{Group: name, Coordinator: -1}, explain.Explanation{Subject: "group " + name, State: err.Error()}
	}
	ctx, cancel = s.WithTimeout(cmd)
	defer cancel()
	if c, unusable := s.OpenWithQuorum(ctx); unusable == nil && s.CheckRunning() == nil {
		defer c.Close()
		doctor.ExplainGroup(ctx, c, g, &e)
	}
	if err != nil && len(e.Findings) == 0 {
		return err
	}
	return printExplanations(cmd, s.Format, []explain.Explanation{e})
}
