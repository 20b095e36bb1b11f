package brokers

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
)

// FeatureCommand returns `skiff feature`.
func FeatureCommand() *cobra.Command {
	cmd := session.ParentCommand("feature", "List, upgrade and downgrade feature levels")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(featureList(s)),
		featureUpdate(s, "upgrade", "Raise feature levels; all brokers and quorum nodes must support them", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE),
		featureUpdate(s, "downgrade", "Lower feature levels, if nothing depends on the current level", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE))
	return cmd
}
