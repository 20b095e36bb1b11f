package command

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/daemon/quorumcmd"
)

// daemons returns quorumd and brokerd as subcommands.
func daemons() []*cobra.Command {
	return []*cobra.Command{quorumcmd.Command(), brokercmd.Command()}
}
