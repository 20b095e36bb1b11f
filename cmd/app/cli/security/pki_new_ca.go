package security

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
)

func (p *pkiFlags) newCA() *cobra.Command {
	finish := false
	cmd := &cobra.Command{
		Use: "new-ca", Short: "Replace the CA without restarting a node", Args: session.NoArgs,
		Long: `Replace the CA, because it expires or because a key was stolen. There are no revocation lists, so this
is the only way to withdraw a certificate.

Run the three commands of the example. After each one, install the changed files on all nodes and
clients, and wait until they are loaded. To withdraw a certificate without a replacement, remove its
directory first.`,
		Example: `  skiff pki new-ca           # trust the old and the new CA
  skiff pki renew --all      # issue certificates of the new CA
  skiff pki new-ca --finish  # trust only the new CA`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if finish {
				if err := p.dir.DropOldCA(); err != nil {
					return pkiError(err)
				}
				return p.report(cmd, "ca.crt contains only the new CA; install it on all nodes and clients")
			}
			if err := p.dir.NewCA(time.Now()); err != nil {
				return pkiError(err)
			}
			return p.report(cmd, "ca.crt contains both CAs; install it on all nodes and clients, and only then run `skiff pki renew --all`")
		},
	}
	cmd.Flags().BoolVar(&finish, "finish", false, "remove the old CA")
	return cmd
}
