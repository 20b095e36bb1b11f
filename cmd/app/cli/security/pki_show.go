package security

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
)

func (p *pkiFlags) show() *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "List the certificates; exit with 10 if one needs attention", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if problems, err := p.print(cmd); err != nil || !problems {
				return err
			}
			return &exit.Error{Code: exit.CodeUnhealthy, Cause: "a certificate needs attention", Fix: "run `skiff pki renew`; for a CA, see `skiff pki new-ca --help`"}
		},
	}
}
