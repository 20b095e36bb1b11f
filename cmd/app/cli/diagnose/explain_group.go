package diagnose

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/inspect/doctor"
	"github.com/skiffmq/skiff/cmd/app/inspect/explain"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups"
	"github.com/skiffmq/skiff/cmd/app/inspect/groups/lag"
	"github.com/skiffmq/skiff/internal/exit"
)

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
