// Command skiff is the administration tool. It also contains quorumd and brokerd, so one binary can run a cluster.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/skiff/command"
)

func main() {
	os.Exit(command.Main(os.Args[1:], os.Stdout, os.Stderr))
}
