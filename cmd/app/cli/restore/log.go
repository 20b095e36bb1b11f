package restore

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
)

// LogCommand returns `skiff log`.
func LogCommand() *cobra.Command {
	cmd := session.ParentCommand("log", "Inspect the metadata log or the records on a node's disk")
	cmd.AddCommand(logDump())
	return cmd
}
