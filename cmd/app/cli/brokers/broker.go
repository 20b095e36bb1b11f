package brokers

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
)

// BrokerCommand returns `skiff broker`.
func BrokerCommand() *cobra.Command {
	cmd := session.ParentCommand("broker", "Inspect, drain, fence and remove brokers")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(brokerList(s)), s.AsOfFlag(brokerDescribe(s)), brokerDrain(s), brokerFence(s), brokerResume(s), brokerRemove(s), brokerUnregister(s),
		brokerWait(s), brokerAdopt(s), brokerPurge(s))
	return cmd
}
