package voters

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	quorumv1 "github.com/skiffmq/skiff/proto/quorum/v1"
)

const (
	// changeHelp ends the help text of the commands that change voters.
	changeHelp = `

The command is safe to repeat. It waits until the change is done, by default for up to 10 minutes.
--timeout and Ctrl-C end only the wait; the quorum completes the change by itself.

Exits with 0 if the change is done, 78 if it was refused, and 1 otherwise.`
	acceptNoMarginHelp = "allow a removal after which one more failure stops the quorum"
)

// AddCommand returns `skiff quorum add`.
func AddCommand(s *session.Session) *cobra.Command {
	return voterCommand(s, &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_ADD}, &cobra.Command{
		Use: "add ID@HOST:PORT", Short: "Add a running, empty node to the quorum",
		Long: `Add a node to the quorum. Start it with an empty data directory first. It copies the metadata as a
learner. It becomes a voter once it has caught up and every healthy voter can reach it.`,
		Example: "  skiff quorum add 104@c4.example:9093",
	})
}

// ReplaceCommand returns `skiff quorum replace`.
func ReplaceCommand(s *session.Session) *cobra.Command {
	return voterCommand(s,
		&quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_REPLACE}, &cobra.Command{
			Use: "replace ID[@HOST:PORT]", Short: "Replace a quorum node by a running, empty node with the same id",
			Long: `Replace a quorum node, for example after its disk was lost. First start a node with the same node.id
and an empty data directory. Pass its address if it differs from the old one.

The old node may be running or not. It is removed only when the new one is ready to vote. To cancel a
replacement, repeat the command with the old node's address.`,
			Example: "  skiff quorum replace 103\n  skiff quorum replace 103@c4.example:9093 --dry-run",
		})
}

// RemoveCommand returns `skiff quorum remove`.
func RemoveCommand(s *session.Session) *cobra.Command {
	req := &quorumv1.ChangeQuorumRequest{Change: quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE}
	cmd := voterCommand(s, req, &cobra.Command{
		Use: "remove ID", Short: "Remove a node from the quorum",
		Long: `Remove a node from the quorum. It may be running or not. Its data directory can never vote again.
The removal is refused if the remaining voters would have no healthy majority.`,
		Example: "  skiff quorum remove 105",
	})
	cmd.Flags().BoolVar(&req.AcceptNoMargin, "accept-no-margin", false, acceptNoMarginHelp)
	return cmd
}

// voterCommand completes a command that sends req for the node in its argument.
func voterCommand(s *session.Session, req *quorumv1.ChangeQuorumRequest, cmd *cobra.Command) *cobra.Command {
	cmd.Args, cmd.Long = session.OneArg, cmd.Long+changeHelp
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the steps and the resulting voters, and change nothing")
	keepCertificate := false
	if req.GetChange() != quorumv1.QuorumChange_QUORUM_CHANGE_ADD {
		cmd.Flags().BoolVar(&keepCertificate, "keep-certificate", false,
			"do not deny the old node's certificate after the change")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !parseVoterArg(args[0], req) {
			return exit.Usage("write skiff quorum "+cmd.Use, "invalid node %q", args[0])
		}
		return changeVoter(s, cmd, req, keepCertificate)
	}
	return cmd
}

// parseVoterArg sets the node id and the address of req. It reports whether arg has a form that the change allows.
func parseVoterArg(arg string, req *quorumv1.ChangeQuorumRequest) bool {
	if !strings.Contains(arg, "@") {
		id, err := strconv.ParseUint(arg, 10, 31)
		req.NodeId = int32(id)
		return err == nil && req.GetChange() != quorumv1.QuorumChange_QUORUM_CHANGE_ADD
	}
	voters, err := ParseVoters(arg)
	if err != nil || len(voters) != 1 {
		return false
	}
	req.NodeId, req.Address = voters[0].NodeID, voters[0].Address
	return req.GetChange() != quorumv1.QuorumChange_QUORUM_CHANGE_REMOVE
}

func changeVoter(s *session.Session, cmd *cobra.Command, req *quorumv1.ChangeQuorumRequest, keepCertificate bool) error {
	ctx, cancel := withChangeTimeout(s, cmd)
	defer cancel()
	c, _, err := s.Quorum(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	change := &quorumChange{session: s, client: c, req: req}
	if err := change.send(ctx); err != nil {
		return err
	}
	change.warn() // before the wait, while the node that leaves is still there
	if !req.GetDryRun() {
		if err := change.await(ctx); err != nil {
			return err
		}
	}
	if !keepCertificate {
		change.denyOldCertificate(ctx)
	}
	return change.print(cmd.OutOrStdout())
}
