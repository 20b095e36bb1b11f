package command

import (
	"github.com/spf13/cobra"
)

// groupCommand manages consumer groups over the Kafka protocol.
func groupCommand() *cobra.Command {
	cmd := parentCommand("group", "List, describe, reset and delete consumer groups")
	f := addFinder(cmd)
	cmd.AddCommand(f.groupList(), f.groupDescribe(), f.groupReset(), f.groupDelete())
	return cmd
}

// emptyGroup is the state of a group without members.
const emptyGroup = "Empty"
