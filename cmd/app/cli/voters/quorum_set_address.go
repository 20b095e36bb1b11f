package voters

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// announcedTo is the result of set-address on one node.
type announcedTo struct {
	NodeID   int32  `json:"node_id"`
	Previous string `json:"previous_address"`
	Changed  bool   `json:"changed"`
	Error    string `json:"error,omitempty"`
}

// SetAddressCommand returns `skiff quorum set-address`.
func SetAddressCommand(s *session.Session) *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "set-address ID@HOST:PORT",
		Short: "Give the other quorum nodes the new address of a node that has moved",
		Long: `Give the other quorum nodes the new address of a running node. Each of them connects to the
address, and uses it only if that node responds there. No majority is needed.

A node that has moved does this by itself if it can reach one other node. Use this command if all
nodes have moved and their configuration still has the old addresses. It is safe to repeat.`,
		Example: "  skiff quorum set-address 103@new3.example:9093 --controllers new1.example:9093,new2.example:9093",
		Args:    session.OneArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			moved, err := ParseVoters(args[0])
			if err != nil || len(moved) != 1 {
				return exit.Usage("write 103@host:9093", "%q is not ID@HOST:PORT", args[0])
			}
			return setAddress(s, cmd, moved[0], dryRun)
		},
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "check that the nodes can reach the address, and change nothing")
	return cmd
}

func setAddress(s *session.Session, cmd *cobra.Command, moved bootstrap.Voter, dryRun bool) error {
	ctx, cancel := s.WithTimeout(cmd)
	defer cancel()
	c, controllers, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	found, err := c.QuorumStatus(ctx, moved.Address)
	switch {
	case err != nil:
		return exit.Failed("start the node at that address first", "no quorum node responds at %s: %s",
			moved.Address, client.Reason(err))
	case found.GetNodeId() != moved.NodeID:
		return &exit.Error{Code: exit.CodeRefused, Fix: "correct the id or the address",
			Cause: fmt.Sprintf("%s is node %d, not node %d", moved.Address, found.GetNodeId(), moved.NodeID)}
	case found.GetState() != quorumv1.NodeState_NODE_STATE_FORMATTED:
		return &exit.Error{Code: exit.CodeRefused,
			Fix:   fmt.Sprintf("mount its volume, or run `skiff quorum replace %d@%s`", moved.NodeID, moved.Address),
			Cause: fmt.Sprintf("node %d at %s has an empty directory", moved.NodeID, moved.Address)}
	}
	targets := slices.Clone(controllers)
	for _, v := range found.GetVoters() {
		if v.GetAddress() != "" && !slices.Contains(targets, v.GetAddress()) {
			targets = append(targets, v.GetAddress())
		}
	}
	request := &quorumv1.AnnounceRequest{NodeId: moved.NodeID, DirectoryId: found.GetDirectoryId(), Address: moved.Address, DryRun: dryRun}
	return printAnnounced(s, cmd, request, announce(ctx, c, targets, request))
}

// announce sends the request to every other initialised node that responds. It returns the results by node id.
func announce(ctx context.Context, c *client.Client, targets []string, request *quorumv1.AnnounceRequest) []*announcedTo {
	results := make([]*announcedTo, len(targets))
	var calls sync.WaitGroup
	for i, target := range targets {
		calls.Go(func() {
			asking, cancel := context.WithTimeout(ctx, nodeTimeout)
			defer cancel()
			node, err := c.QuorumStatus(asking, target)
			if err != nil || node.GetNodeId() == request.GetNodeId() ||
				node.GetState() != quorumv1.NodeState_NODE_STATE_FORMATTED {
				return // old addresses are expected to fail
			}
			resp, err := c.Announce(ctx, target, request)
			r := &announcedTo{NodeID: node.GetNodeId(), Previous: resp.GetPreviousAddress()}
			if err != nil {
				r.Error = client.Reason(err)
			} else {
				r.Changed = !request.GetDryRun() && r.Previous != request.GetAddress()
			}
			results[i] = r
		})
	}
	calls.Wait()
	results = slices.DeleteFunc(results, func(r *announcedTo) bool { return r == nil })
	slices.SortFunc(results, func(a, b *announcedTo) int { return int(a.NodeID - b.NodeID) })
	return results
}

func printAnnounced(s *session.Session, cmd *cobra.Command, request *quorumv1.AnnounceRequest, results []*announcedTo) error {
	if len(results) == 0 {
		return exit.Failed("pass the current addresses of the other nodes with --controllers",
			"no quorum node other than %d responds", request.GetNodeId())
	}
	table := output.Rows{Head: []string{"on node", "previous address", "changed", "error"}, Below: []string{"error"}}
	for _, r := range results {
		table.Add(r.NodeID, r.Previous, r.Changed, r.Error)
	}
	if err := output.Print(cmd.OutOrStdout(), s.Format, results, table); err != nil {
		return err
	}
	if i := slices.IndexFunc(results, func(r *announcedTo) bool { return r.Error != "" }); i >= 0 {
		return exit.Failed("correct the cause and repeat the command", "node %d did not accept the address: %s",
			results[i].NodeID, results[i].Error)
	}
	if request.GetDryRun() {
		fmt.Fprintln(cmd.ErrOrStderr(), "dry run: nothing was changed")
	}
	return nil
}
