package voters

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

// initResult is what init prints.
type initResult struct {
	ClusterID string `json:"cluster_id"`
	PlanID    string `json:"plan_id"`
	Lineage   string `json:"lineage"`
	Changed   bool   `json:"changed"`
}

// InitCommand returns `skiff quorum init`.
func InitCommand(s *session.Session) *cobra.Command {
	var voters string
	opts := bootstrap.Options{WatchForBrokers: true}
	cmd := &cobra.Command{
		Use:   "init --voters ID@HOST:PORT,...",
		Short: "Create a new cluster from running, empty quorum nodes",
		Long: `Create a new cluster from quorum nodes that are running with empty data directories. Run it once,
from any machine that can reach all of them. It returns when a controller is active.

The command is safe to repeat: it resumes an interrupted attempt, and never changes an existing
quorum. It refuses if brokers or quorum nodes of an existing cluster are connecting to these nodes;
"skiff doctor" has the next step. To give them time to connect, it waits until a node has been running
for 3 seconds.`,
		Example: "  skiff quorum init --voters 101@c1.example:9093,102@c2.example:9093,103@c3.example:9093",
		Args:    session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := ParseVoters(voters)
			if err != nil {
				return err
			}
			ctx, cancel := s.WithTimeout(cmd)
			defer cancel()
			opts.Progress = func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), line) }
			result, err := Init(ctx, s, list, opts)
			if err != nil {
				return err
			}
			for _, w := range result.Warnings {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
			}
			if result.AlreadyInitialised {
				fmt.Fprintln(cmd.ErrOrStderr(), "already initialised, nothing changed")
			}
			awaitController(ctx, s, list)
			value := initResult{ClusterID: result.ClusterID, PlanID: result.PlanID.String(), Lineage: result.Lineage.String(), Changed: !result.AlreadyInitialised}
			table := output.Rows{Head: []string{"cluster id", "changed"}}
			table.Add(value.ClusterID, value.Changed)
			return output.Print(cmd.OutOrStdout(), s.Format, value, table)
		},
	}
	cmd.Flags().StringVar(&voters, "voters", "", "all quorum nodes, as `ID@HOST:PORT,...` (required)")
	cmd.Flags().StringVar(&opts.ClusterID, "cluster-id", "", "cluster `ID` (default: a random id)")
	cmd.Flags().Int32Var(&opts.Level, "level", 0, "start at this `LEVEL` of skiff.version, so that older brokers can join (default: the highest that all voters support)")
	cmd.Flags().BoolVar(&opts.NewCluster, "new-cluster", false,
		"initialise the nodes even if nodes of an earlier cluster are connecting to them")
	return cmd
}

// awaitController waits until a new quorum has an active controller and all its nodes are ready, so that the next
// command finds a healthy quorum. The init itself is done, so a timeout is only a warning.
func awaitController(ctx context.Context, s *session.Session, voters []bootstrap.Voter) {
	var addresses []string
	for _, v := range voters {
		addresses = append(addresses, v.Address)
	}
	c, err := s.DialQuorum(addresses)
	if err == nil {
		defer c.Close()
		err = AwaitServing(ctx, c, addresses)
	}
	if err != nil {
		fmt.Fprintf(s.Stderr, "warning: the quorum is initialised, but not ready yet (%s); run `skiff doctor`\n",
			client.Reason(err))
	}
}

// AwaitServing waits until a controller is active and all nodes are ready.
// If ctx ends first, it returns what is missing.
func AwaitServing(ctx context.Context, c *client.Client, addresses []string) error {
	for {
		if err := checkServing(ctx, c, addresses); err == nil || !awaitNextPoll(ctx) {
			return err
		}
	}
}

func checkServing(ctx context.Context, c *client.Client, addresses []string) error {
	active, err := c.ActiveStatus(ctx)
	if err != nil {
		return err
	}
	for _, m := range active.GetMembership().GetMembers() {
		if !m.GetHealthy() {
			return fmt.Errorf("node %d is not healthy", m.GetNodeId())
		}
	}
	for _, address := range addresses {
		status, err := c.QuorumStatus(ctx, address)
		if err != nil {
			return err
		}
		if !status.GetReady() {
			return fmt.Errorf("node %d: %s", status.GetNodeId(), status.GetNotReadyReason())
		}
	}
	return nil
}

// ParseVoters parses a comma-separated list of ID@HOST:PORT.
func ParseVoters(text string) ([]bootstrap.Voter, error) {
	var voters []bootstrap.Voter
	for item := range strings.SplitSeq(text, ",") {
		id, address, found := strings.Cut(strings.TrimSpace(item), "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if err == nil && found {
			_, _, err = net.SplitHostPort(address)
		}
		if !found || err != nil || n < 0 {
			return nil, exit.Usage("write --voters 101@host1:9093,102@host2:9093,103@host3:9093",
				"voter %q is not ID@HOST:PORT", item)
		}
		voters = append(voters, bootstrap.Voter{NodeID: int32(n), Address: address})
	}
	return voters, nil
}

// Init initialises a quorum and converts errors to exit errors.
func Init(ctx context.Context, s *session.Session, voters []bootstrap.Voter, opts bootstrap.Options) (result bootstrap.Result, err error) {
	if _, err := fsm.ParseUUID(opts.ClusterID); err != nil && opts.ClusterID != "" {
		return result, exit.Usage("pass 22 characters of base64, as `kafka-storage.sh random-uuid` prints them, or leave the flag out",
			"invalid --cluster-id %q: %v", opts.ClusterID, err)
	}
	if opts.TLS, err = s.QuorumTLS(); err != nil {
		return result, err
	}
	opts.Dial = s.Dial
	result, err = bootstrap.Init(ctx, voters, opts)
	if err == nil {
		return result, nil
	}
	var refused *exit.Error
	switch {
	case errors.As(err, &refused):
		return result, refused
	case errors.Is(err, bootstrap.ErrVoters):
		return result, &exit.Error{Code: exit.CodeUsage, Cause: err.Error(), Fix: "list each voter once, with a unique id and address", Err: err}
	}
	return result, &exit.Error{Code: exit.CodeFailed, Cause: fmt.Sprintf("init: %v",
		err), Fix: "start the nodes and repeat the command; it resumes", Err: err}
}
