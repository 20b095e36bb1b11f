// Command brokerd runs one broker.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/brokercmd"
	"github.com/skiffmq/skiff/cmd/app/node/daemon/command"
)

func main() {
	os.Exit(config.Report(os.Stderr, "brokerd", command.Of(brokercmd.Program).Execute()))
}
