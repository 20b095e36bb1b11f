package skifftest

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
)

// nodeVariable marks a copy of the test binary that must run as a node.
const nodeVariable = "SKIFFTEST_NODE"

func init() {
	if os.Getenv(nodeVariable) == "" {
		return
	}
	root := &cobra.Command{Use: "skifftest"}
	root.AddCommand(quorumcmd.Command(), brokercmd.Command())
	root.SetArgs(os.Args[1:])
	os.Exit(config.Report(os.Stderr, "skifftest", root.Execute()))
}
