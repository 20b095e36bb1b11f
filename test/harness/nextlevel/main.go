// Command nextlevel is skiff with a made-up next level of skiff.version. The upgrade tests use it as the next release.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/app/cli"
	"github.com/skiffmq/skiff/fsm/leveltest"
)

func main() {
	leveltest.MakeUpNextLevel()
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr))
}
