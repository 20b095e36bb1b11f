package security

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
)

func (p *pkiFlags) renew() *cobra.Command {
	all := false
	cmd := &cobra.Command{
		Use: "renew", Short: "Replace the keys and certificates that expire within 60 days", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			renewed, err := p.dir.Renew(all, time.Now())
			if err != nil {
				return pkiError(err)
			}
			if len(renewed) == 0 {
				return p.report(cmd, "no certificate is due, nothing changed")
			}
			return p.report(cmd, "renewed "+strings.Join(renewed, ", ")+"\ninstall the new files; nodes load them without a restart")
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "renew all certificates, even those that do not expire soon")
	return cmd
}
