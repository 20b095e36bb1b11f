package cli

import "github.com/spf13/cobra"

func brokerCommand() *cobra.Command {
	cmd := parentCommand("broker", "Inspect, drain, fence and remove brokers")
	s := newSession(cmd)
	cmd.AddCommand(s.asOfFlag(brokerList(s)), s.asOfFlag(brokerDescribe(s)), brokerDrain(s), brokerFence(s), brokerResume(s), brokerRemove(s), brokerUnregister(s),
		brokerWait(s), brokerAdopt(s), brokerPurge(s))
	return cmd
}
