// Command skiff is the administration tool. It also contains quorumd and brokerd, so one binary can run a cluster.
// Under the name of one of Kafka's scripts, it runs that script.
package main

import (
	"context"
	"os"

	"github.com/skiffmq/skiff/cmd/app/cli"
	"github.com/skiffmq/skiff/cmd/app/image/scripts"
)

func main() {
	process := scripts.Process{Args: os.Args, Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if code, found := scripts.Run(context.Background(), process); found {
		os.Exit(code)
	}
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr))
}
