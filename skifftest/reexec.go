package skifftest

import (
	"os"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
	"github.com/skiffmq/skiff/internal/exit"
)

// nodeVariable marks a copy of the test binary that must run as a node.
const nodeVariable = "SKIFFTEST_NODE"

func init() {
	if os.Getenv(nodeVariable) == "" {
		return
	}
	program := brokercmd.Program
	if len(os.Args) > 1 && os.Args[1] == quorumcmd.Program.Name {
		program = quorumcmd.Program
	}
	os.Exit(config.Report(os.Stderr, "skifftest", runNode(program, os.Args[1:])))
}

// runNode runs a node with the arguments that localcluster passes.
func runNode(program daemon.Program, args []string) error {
	if len(args) != 3 || args[0] != program.Name || args[1] != "--config" {
		return exit.Usage("unset "+nodeVariable, "the arguments %q are not those of a node", args)
	}
	return program.Run(config.Input{File: args[2], FileGiven: true, Env: os.Environ()}, os.Stderr)
}
