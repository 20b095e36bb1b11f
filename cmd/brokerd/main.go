// Command brokerd runs one broker.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/daemon/brokercmd"
)

func main() {
	os.Exit(config.Report(os.Stderr, "brokerd", brokercmd.Command().Execute()))
}
