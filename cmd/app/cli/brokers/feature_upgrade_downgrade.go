package brokers

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func featureUpdate(s *session.Session, verb, short string, kind controllerv1.FeatureUpdateType) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: verb + " NAME=LEVEL...", Short: short, Args: session.AtLeastOneArg,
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
			change := session.Mutation{Verb: verb, Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
				req := &controllerv1.UpdateFeaturesRequest{Context: session.RequestContext("UpdateFeatures"), Updates: updates, ValidateOnly: dryRun}
				resp, err := c.UpdateFeatures(ctx, req)
				out := session.Outcome{DryRun: resp.GetDryRun()}
				for _, feature := range resp.GetFeatures() {
					out.Items = append(out.Items, session.Item("feature "+feature.GetName(), feature.GetError()))
				}
				return out, err
			}}
			if !dryRun {
				s.WarnIrreversible(cmd, change)
			}
			return s.Mutate(cmd, dryRun, change)
		},
	}
	return session.DryRunFlag(cmd, &dryRun)
}
