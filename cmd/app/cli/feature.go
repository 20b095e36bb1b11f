package cli

import (
	"github.com/spf13/cobra"

	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

func featureCommand() *cobra.Command {
	cmd := parentCommand("feature", "List, upgrade and downgrade feature levels")
	s := newSession(cmd)
	cmd.AddCommand(s.asOfFlag(featureList(s)),
		featureUpdate(s, "upgrade", "Raise feature levels; all brokers and quorum nodes must support them", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE),
		featureUpdate(s, "downgrade", "Lower feature levels, if nothing depends on the current level", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE))
	return cmd
}
