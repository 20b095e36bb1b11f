// Package command gives quorumd and brokerd their command line.
package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
)

// Of returns the command that runs a program. Its errors carry exit codes.
func Of(p daemon.Program) *cobra.Command {
	cmd := &cobra.Command{
		Use: p.Name, Short: p.Short, Long: p.Long, Example: p.Example,
		Args: cobra.NoArgs, Version: daemon.Version(), SilenceErrors: true, SilenceUsage: true,
	}
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return config.FlagError(cmd.CommandPath(), cmd.Flags(), err)
	})
	flags := config.AddFlags(cmd.Flags(), p.Role)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		return p.Run(in, cmd.ErrOrStderr())
	}
	return cmd
}
