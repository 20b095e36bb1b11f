package command

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
	"github.com/skiffmq/skiff/quorum/controller"
)

func (f *finder) featureUpdate(verb, short string, kind controllerv1.FeatureUpdateType) *cobra.Command {
	dryRun := false
	var without []int32
	cmd := &cobra.Command{
		Use: verb + " NAME=LEVEL...", Short: short, Args: atLeastOneArg,
		Example: "  skiff feature " + verb + " skiff.version=3 --dry-run",
		RunE: func(cmd *cobra.Command, args []string) error {
			var updates []*controllerv1.FeatureUpdate
			for _, arg := range args {
				name, text, _ := strings.Cut(arg, "=")
				level, err := strconv.ParseInt(text, 10, 16)
				if err != nil {
					return exit.Usage("use NAME=LEVEL; `skiff feature list` shows the features", "%q is not NAME=LEVEL", arg)
				}
				updates = append(updates, &controllerv1.FeatureUpdate{Name: name, Level: int32(level), Type: kind})
			}
			change := mutation{verb: verb, send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				req := &controllerv1.UpdateFeaturesRequest{Context: requestContext("UpdateFeatures"), Updates: updates, Without: without, ValidateOnly: dryRun}
				resp, err := c.UpdateFeatures(ctx, req)
				out := outcome{dryRun: resp.GetRehearsal()}
				for _, feature := range resp.GetFeatures() {
					f.nameOutdatedNodes(ctx, req, feature)
					out.items = append(out.items, item("feature "+feature.GetName(), feature.GetError()))
				}
				return out, err
			}}
			if !dryRun {
				f.warnIrreversible(cmd, change)
			}
			return f.mutate(cmd, dryRun, change)
		},
	}
	if kind == controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE {
		cmd.Flags().Int32SliceVar(&without, "without", nil, "ignore these quorum nodes, as `ID,...`; each must have been unreachable for a minute")
	}
	return dryRunFlag(cmd, &dryRun)
}

// nameOutdatedNodes rewrites the refusal of an active controller that does not support the level itself, because that
// refusal names no node. It matches text, because older builds use one error code for every refused update.
func (f *finder) nameOutdatedNodes(ctx context.Context, req *controllerv1.UpdateFeaturesRequest, result *controllerv1.FeatureUpdateResult) {
	if !strings.HasPrefix(result.GetError().GetMessage(), "this controller supports ") {
		return
	}
	img, err := f.imageAt(ctx, "")
	if err != nil {
		result.Error.Message += "; the other nodes could not be checked: " + err.Error()
		return
	}
	for _, u := range req.GetUpdates() {
		if nodes := controller.OutdatedNodes(img, u.GetName(), u.GetLevel(), req.GetWithout()); nodes != "" && u.GetName() == result.GetName() {
			result.Error.Message = nodes
		}
	}
}
