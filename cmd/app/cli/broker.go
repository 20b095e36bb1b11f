package cli

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
)

func brokerCommand() *cobra.Command {
	cmd := parentCommand("broker", "Inspect, drain, fence and remove brokers")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.brokerList()), f.asOfFlag(f.brokerDescribe()), f.brokerDrain(), f.brokerFence(), f.brokerResume(), f.brokerRemove(), f.brokerUnregister(),
		f.brokerWait(), f.brokerAdopt(), f.brokerPurge())
	return cmd
}

func parseBroker(text string) (int32, error) {
	id, err := strconv.ParseInt(text, 10, 32)
	if err != nil || id < 0 {
		return 0, exit.Usage("skiff broker list", "%q is not a valid broker id", text)
	}
	return int32(id), nil
}
