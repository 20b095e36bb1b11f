package cli

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

func versionCommand() *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{
		Use: "version", Short: "Print the version and build information", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			info := daemon.ReadBuildInfo()
			table := output.Rows{}
			table.Add("version", info.Version)
			table.Add("revision", info.Revision)
			table.Add("go", info.Go)
			table.Add("platform", info.Platform)
			return output.Print(cmd.OutOrStdout(), format, info, table)
		},
	}
	cmd.Flags().VarP(&format, "output", "o", "output format")
	return cmd
}
