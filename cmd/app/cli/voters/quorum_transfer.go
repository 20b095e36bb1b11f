package voters

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/client"
)

// transferResult is what transfer prints; To is -1 when no controller is active yet.
type transferResult struct {
	From int32 `json:"from"`
	To   int32 `json:"to"`
}

// AwaitActive waits until a node is the active controller and returns its id, or -1 when ctx ends first.
func AwaitActive(ctx context.Context, c *client.Client, controllers []string) int32 {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		if status := inspect.FetchQuorum(ctx, c, controllers); status.ActiveID >= 0 {
			return status.ActiveID
		}
		select {
		case <-ctx.Done():
			return -1
		case <-ticker.C:
		}
	}
}

// TransferCommand returns `skiff quorum transfer`.
func TransferCommand(s *session.Session) *cobra.Command {
	to, dryRun := int32(-1), false
	cmd := &cobra.Command{
		Use: "transfer", Short: "Make another quorum node the active controller", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			value, err := transferLeadership(ctx, s, to, dryRun)
			if err != nil {
				return err
			}
			table := output.Rows{Head: []string{"from", "to"}}
			table.Add(value.From, value.To)
			return output.Print(cmd.OutOrStdout(), s.Format, value, table)
		},
	}
	cmd.Flags().Int32Var(&to, "to", -1, "`ID` of the new leader; -1 picks a voter that has caught up")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check that a node can take over, and change nothing")
	return cmd
}

const transferFix = "`skiff quorum status` shows which nodes are up and caught up"

func transferLeadership(ctx context.Context, s *session.Session, to int32, dryRun bool) (transferResult, error) {
	c, controllers, err := s.Quorum(ctx)
	if err != nil {
		return transferResult{}, err
	}
	defer c.Close()
	status := inspect.FetchQuorum(ctx, c, controllers)
	at := slices.IndexFunc(status.Nodes, func(n inspect.Node) bool { return n.State == "Leader" })
	if at < 0 {
		return transferResult{}, exit.Failed("skiff quorum status", "none of the quorum nodes at %s is the leader",
			strings.Join(controllers, ", "))
	}
	value := transferResult{From: status.Nodes[at].ID, To: to}
	switch {
	case value.From == to:
		fmt.Fprintf(s.Stderr, "node %d is already the leader, nothing changed\n", to)
		return value, nil
	case dryRun:
		fmt.Fprintln(s.Stderr, "dry run: nothing was changed")
		resp, err := c.CheckTransfer(ctx, status.Nodes[at].Address, to)
		if err != nil {
			return value, exit.Failed(transferFix, "transfer: %s", client.Reason(err))
		}
		value.To = resp.GetNodeId()
		return value, nil
	}
	resp, err := c.TransferLeadership(ctx, status.Nodes[at].Address, to)
	if err != nil {
		return value, exit.Failed(transferFix, "transfer: %s", client.Reason(err))
	}
	if value.To = resp.GetLeaderId(); value.To < 0 {
		value.To = AwaitActive(ctx, c, controllers)
	}
	return value, nil
}
