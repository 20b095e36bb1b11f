// Command quorumd runs one quorum node.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/command"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/quorumcmd"
)

func main() {
	os.Exit(config.Report(os.Stderr, "quorumd", command.Of(quorumcmd.Program).Execute()))
}
