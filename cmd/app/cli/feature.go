package cli

import (
	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func featureCommand() *cobra.Command {
	cmd := parentCommand("feature", "List, upgrade and downgrade feature levels")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.featureList()),
		f.featureUpdate("upgrade", "Raise feature levels; all brokers and quorum nodes must support them", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE),
		f.featureUpdate("downgrade", "Lower feature levels, if nothing depends on the current level", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE))
	return cmd
}
