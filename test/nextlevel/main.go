// Command nextlevel is skiff with a made-up next level of skiff.version. The upgrade tests use it as the next release.
package main

import (
	"os"

	"github.com/skiffmq/skiff/cmd/skiff/command"
	"github.com/skiffmq/skiff/fsm/leveltest"
)

func main() {
	leveltest.MakeUpNextLevel()
	os.Exit(command.Main(os.Args[1:], os.Stdout, os.Stderr))
}
