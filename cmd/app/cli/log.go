package cli

import (
	"github.com/spf13/cobra"
)

func logCommand() *cobra.Command {
	cmd := parentCommand("log", "Inspect the metadata log or the records on a node's disk")
	cmd.AddCommand(logDump())
	return cmd
}
