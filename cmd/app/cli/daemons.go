package cli

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/command"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
)

// daemons returns quorumd and brokerd as subcommands.
func daemons() []*cobra.Command {
	return []*cobra.Command{command.Of(quorumcmd.Program), command.Of(brokercmd.Program)}
}
