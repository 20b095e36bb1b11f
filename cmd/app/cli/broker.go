package cli

import "github.com/spf13/cobra"

func brokerCommand() *cobra.Command {
	cmd := parentCommand("broker", "Inspect, drain, fence and remove brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.brokerList()), f.asOfFlag(f.brokerDescribe()), f.brokerDrain(), f.brokerFence(), f.brokerResume(), f.brokerRemove(), f.brokerUnregister(),
		f.brokerWait(), f.brokerAdopt(), f.brokerPurge())
	return cmd
}
