package security

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

// listedScram is one credential in the output of list.
type listedScram struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

var listScram = session.Query[*controllerv1.ListScramCredentialsRequest, *controllerv1.ListScramCredentialsResponse]{
	Verb: "list SCRAM credentials", Send: (*client.Client).ListScramCredentials, Decide: controller.ListScramCredentials,
}

func userList(s *session.Session) *cobra.Command {
	return s.AsOfFlag(&cobra.Command{
		Use: "list [USER...]", Aliases: []string{"describe"}, Short: "List users and their SCRAM mechanisms", Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := listScram.RunAnywhere(s, cmd, &controllerv1.ListScramCredentialsRequest{Context: session.RequestContext("ListScramCredentials"), Names: args}, session.ViaBroker.ListScramCredentials)
			if err != nil {
				return err
			}
			list := []listedScram{}
			table := output.Rows{Head: []string{"user", "mechanism", "iterations"}}
			for _, shown := range resp.GetCredentials() {
				l := listedScram{User: shown.GetName(), Mechanism: fsm.ScramMechanism(shown.GetMechanism()).String(), Iterations: shown.GetIterations()}
				list = append(list, l)
				table.Add(l.User, l.Mechanism, l.Iterations)
			}
			if err := output.Print(cmd.OutOrStdout(), s.Format, list, table); err != nil {
				return err
			}
			for _, name := range args {
				if !slices.ContainsFunc(list, func(l listedScram) bool { return l.User == name }) {
					return exit.Failed("`skiff user list` shows all users", "user %q has no credential", name)
				}
			}
			return nil
		},
	})
}
