package daemon

import (
	"io"

	"github.com/skiffmq/skiff/cmd/app/node/config"
)

// Program is quorumd or brokerd without its command line, so that skifftest can run a node without cobra.
type Program struct {
	// Name, Short, Long and Example are its help.
	Name, Short, Long, Example string
	// Role selects its flags.
	Role config.Role
	// Run loads the configuration, and runs the node until a signal or a failure. Its errors carry exit codes.
	Run func(in config.Input, log io.Writer) error
}
