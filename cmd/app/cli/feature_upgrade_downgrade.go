package cli

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func featureUpdate(s *Session, verb, short string, kind controllerv1.FeatureUpdateType) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: verb + " NAME=LEVEL...", Short: short, Args: atLeastOneArg,
		Example: "  skiff feature " + verb + " skiff.version=4 --dry-run",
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
				req := &controllerv1.UpdateFeaturesRequest{Context: requestContext("UpdateFeatures"), Updates: updates, ValidateOnly: dryRun}
				resp, err := c.UpdateFeatures(ctx, req)
				out := outcome{dryRun: resp.GetDryRun()}
				for _, feature := range resp.GetFeatures() {
					out.items = append(out.items, item("feature "+feature.GetName(), feature.GetError()))
				}
				return out, err
			}}
			if !dryRun {
				s.warnIrreversible(cmd, change)
			}
			return s.mutate(cmd, dryRun, change)
		},
	}
	return dryRunFlag(cmd, &dryRun)
}
