package command

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/quorum/client"
)

// transferResult is what transfer prints; To is -1 when no controller is active yet.
type transferResult struct {
	From int32 `json:"from"`
	To   int32 `json:"to"`
}

// awaitActive waits until a node is the active controller and returns its id, or -1 when ctx ends first.
func awaitActive(ctx context.Context, c *client.Client, controllers []string) int32 {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		if status := fetchQuorumStatus(ctx, c, controllers); status.ActiveID >= 0 {
			return status.ActiveID
		}
		select {
		case <-ctx.Done():
			return -1
		case <-ticker.C:
		}
	}
}

func (f *finder) quorumTransfer() *cobra.Command {
	to := int32(-1)
	cmd := &cobra.Command{
		Use: "transfer", Short: "Make another quorum node the active controller", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			c, controllers, err := f.quorum()
			if err != nil {
				return err
			}
			defer c.Close()
			status := fetchQuorumStatus(ctx, c, controllers)
			at := slices.IndexFunc(status.Nodes, func(n nodeStatus) bool { return n.State == "Leader" })
			if at < 0 {
				return config.Failed("skiff quorum status", "none of the quorum nodes at %s is the leader", strings.Join(controllers, ", "))
			}
			if status.Nodes[at].ID == to {
				return config.Usage("choose another node, or omit --to", "node %d is already the leader", to)
			}
			resp, err := c.TransferLeadership(ctx, status.Nodes[at].Address, to)
			if err != nil {
				return config.Failed("`skiff quorum status` shows which nodes are up and caught up", "transfer: %s", client.Reason(err))
			}
			value := transferResult{From: status.Nodes[at].ID, To: resp.GetLeaderId()}
			if value.To < 0 {
				value.To = awaitActive(ctx, c, controllers)
			}
			table := output.Rows{Head: []string{"from", "to"}}
			table.Add(value.From, value.To)
			return output.Print(cmd.OutOrStdout(), f.format, value, table)
		},
	}
	cmd.Flags().Int32Var(&to, "to", -1, "`ID` of the new leader; -1 picks the most up-to-date node")
	return cmd
}
