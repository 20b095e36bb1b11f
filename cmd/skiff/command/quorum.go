package command

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/localcluster"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/quorum/bootstrap"
	"github.com/skiffmq/skiff/quorum/client"
)

func quorumCommand() *cobra.Command {
	cmd := parentCommand("quorum", "Initialise, inspect and manage the metadata quorum")
	f := addFinder(cmd)
	cmd.AddCommand(f.quorumInit(), f.quorumStatus(), f.quorumTransfer(), f.quorumAwaiting(), f.quorumConfirm())
	return cmd
}

// initResult is what init prints.
type initResult struct {
	ClusterID string `json:"cluster_id"`
	PlanID    string `json:"plan_id"`
	Lineage   string `json:"lineage"`
	Changed   bool   `json:"changed"`
}

func (f *finder) quorumInit() *cobra.Command {
	var voters, clusterID string
	cmd := &cobra.Command{
		Use:   "init --voters ID@HOST:PORT,...",
		Short: "Create a new cluster from running, empty quorum nodes",
		Long: `Create a new cluster from quorum nodes that are running with empty data directories. Run it once,
from any machine that can reach all of them.

The command is safe to repeat: it resumes an interrupted attempt, and never changes an existing
quorum.`,
		Example: "  skiff quorum init --voters 101@c1.example:9093,102@c2.example:9093,103@c3.example:9093",
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := parseVoters(voters)
			if err != nil {
				return err
			}
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			result, err := initQuorum(ctx, list, clusterID, func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), line) })
			if err != nil {
				return err
			}
			for _, w := range result.Warnings {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
			}
			if result.AlreadyInitialised {
				fmt.Fprintln(cmd.ErrOrStderr(), "already initialised, nothing changed")
			}
			value := initResult{ClusterID: result.ClusterID, PlanID: result.PlanID.String(), Lineage: result.Lineage.String(), Changed: !result.AlreadyInitialised}
			table := output.Rows{Head: []string{"cluster id", "changed"}}
			table.Add(value.ClusterID, value.Changed)
			return output.Print(cmd.OutOrStdout(), f.format, value, table)
		},
	}
	cmd.Flags().StringVar(&voters, "voters", "", "all quorum nodes, as `ID@HOST:PORT,...` (required)")
	cmd.Flags().StringVar(&clusterID, "cluster-id", "", "cluster `ID` (default: a random id)")
	return cmd
}

// parseVoters parses a comma-separated list of ID@HOST:PORT.
func parseVoters(text string) ([]bootstrap.Voter, error) {
	var voters []bootstrap.Voter
	for item := range strings.SplitSeq(text, ",") {
		id, address, found := strings.Cut(strings.TrimSpace(item), "@")
		n, err := strconv.ParseInt(id, 10, 32)
		if err == nil && found {
			_, _, err = net.SplitHostPort(address)
		}
		if !found || err != nil || n < 0 {
			return nil, config.Usage("write --voters 101@host1:9093,102@host2:9093,103@host3:9093", "voter %q is not ID@HOST:PORT", item)
		}
		voters = append(voters, bootstrap.Voter{NodeID: int32(n), Address: address})
	}
	return voters, nil
}

// initQuorum initialises a quorum and converts errors to exit errors.
func initQuorum(ctx context.Context, voters []bootstrap.Voter, clusterID string, progress func(string)) (bootstrap.Result, error) {
	result, err := bootstrap.Init(ctx, voters, bootstrap.Options{ClusterID: clusterID, Progress: progress})
	if err == nil {
		return result, nil
	}
	var refused *bootstrap.RefusedError
	switch {
	case errors.As(err, &refused):
		return result, &config.ExitError{Code: config.ExitRefused, Cause: refused.Cause, Fix: refused.Fix, Err: err}
	case errors.Is(err, bootstrap.ErrVoters):
		return result, &config.ExitError{Code: config.ExitUsage, Cause: err.Error(), Fix: "list each voter once, with a unique id and address", Err: err}
	}
	return result, &config.ExitError{Code: config.ExitFailed, Cause: fmt.Sprintf("init: %v", err), Fix: "start the nodes and repeat the command; it resumes", Err: err}
}

// initialise initialises the quorum of a local cluster.
func initialise(ctx context.Context, nodes []localcluster.Spec) error {
	voters := make([]bootstrap.Voter, 0, len(nodes))
	for _, s := range nodes {
		voters = append(voters, bootstrap.Voter{NodeID: s.ID, Address: s.Address()})
	}
	_, err := initQuorum(ctx, voters, "", nil)
	return err
}

// nodeStatus is one quorum node in the output of status.
type nodeStatus struct {
	ID             int32  `json:"id"`
	Address        string `json:"address"`
	State          string `json:"state"`
	Term           uint64 `json:"term"`
	LeaderID       int32  `json:"leader_id"`
	LastLogIndex   uint64 `json:"last_log_index"`
	CommitIndex    uint64 `json:"commit_index"`
	AppliedIndex   uint64 `json:"applied_index"`
	SnapshotIndex  uint64 `json:"snapshot_index"`
	Lineage        string `json:"lineage"`
	MetadataOffset int64  `json:"metadata_offset"`
	Epoch          int64  `json:"controller_epoch"`
	Digest         string `json:"digest"`
	Active         bool   `json:"active"`
	Ready          bool   `json:"ready"`
	Trouble        string `json:"trouble"`
	// Unconfirmed is set between a restore and `skiff quorum confirm`.
	Unconfirmed bool `json:"unconfirmed"`
	// DiskLow is set if the disk is nearly full.
	DiskLow bool `json:"disk_low"`
	// Frozen is set if the node has stopped applying metadata. Trouble has the reason.
	Frozen bool `json:"-"`
	// The remaining fields are used only for the diagnosis.
	Cluster   string        `json:"-"`
	Directory string        `json:"-"`
	Voters    []quorumVoter `json:"-"`
	lineage   fsm.LineageID
}

// quorumStatus is the whole output of status.
type quorumStatus struct {
	ClusterID string       `json:"cluster_id"`
	ActiveID  int32        `json:"active_id"`
	Healthy   bool         `json:"healthy"`
	Nodes     []nodeStatus `json:"nodes"`
}

func (f *finder) quorumStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the health of each quorum node", Args: noArgs,
		Long: "Show the health of each quorum node. If the quorum is unhealthy, print the cause and the next step.\n\nExits with 0 if the quorum is healthy, 10 if it is unhealthy, and 1 if no node responds.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := f.withTimeout(cmd)
			defer cancel()
			c, controllers, err := f.quorum()
			if err != nil {
				return err
			}
			defer c.Close()
			status := fetchQuorumStatus(ctx, c, controllers)
			if err := output.Print(cmd.OutOrStdout(), f.format, status, status.table()); err != nil {
				return err
			}
			if status.unconfirmed() {
				fmt.Fprintln(cmd.ErrOrStderr(), "the restore is not confirmed: changes to topics and configs are rejected until you run `skiff quorum confirm`")
			}
			return status.exitError()
		},
	}
}

func (s quorumStatus) table() output.Rows {
	table := output.Rows{Head: []string{"id", "address", "state", "term", "log", "commit", "applied", "metadata offset", "epoch", "digest", "active", "trouble"}}
	for _, n := range s.Nodes {
		table.Add(n.idText(), n.Address, n.State, n.Term, n.LastLogIndex, n.CommitIndex, n.AppliedIndex, n.MetadataOffset, n.Epoch, shorten(n.Digest), n.Active, s.shortTrouble(n))
	}
	return table
}

// shorten truncates a digest for a table.
func shorten(digest string) string { return digest[:min(12, len(digest))] }

// exitError returns nil if the quorum is healthy, and the diagnosis otherwise.
func (s quorumStatus) exitError() error {
	d := s.diagnose()
	switch {
	case d == diagnosis{}:
		return nil
	case !slices.ContainsFunc(s.Nodes, nodeStatus.reachable):
		return config.Failed(d.fix, "%s", d.cause)
	}
	return &config.ExitError{Code: config.ExitUnhealthy, Cause: "the quorum is not healthy: " + d.cause, Fix: d.fix}
}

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

// lineageText formats a lineage, and the zero value as "".
func lineageText(id fsm.LineageID) string {
	if id == (fsm.LineageID{}) {
		return ""
	}
	return id.String()
}
