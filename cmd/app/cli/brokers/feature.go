package brokers

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

// FeatureCommand returns `skiff feature`.
func FeatureCommand() *cobra.Command {
	cmd := session.ParentCommand("feature", "List, upgrade and downgrade feature levels")
	s := session.New(cmd)
	cmd.AddCommand(s.AsOfFlag(featureList(s)),
		featureUpdate(s, "upgrade", "Raise feature levels; all brokers and quorum nodes must support them",
			controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE),
		featureUpdate(s, "downgrade", "Lower feature levels, if nothing depends on the current level",
			controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE))
	return cmd
}

// listedFeature is one feature in the output of list.
type listedFeature struct {
	Name  string `json:"name"`
	Level int32  `json:"level"`
	// Min and Max are the levels that every registered process supports.
	Min int32 `json:"supported_min"`
	Max int32 `json:"supported_max"`
}

func featureList(s *session.Session) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List features with their current and supported levels", Args: session.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := s.PublicImage(cmd)
			if err != nil {
				return err
			}
			list := []listedFeature{}
			table := output.Rows{Head: []string{"feature", "level", "min supported", "max supported"}}
			for _, feature := range fsm.Supported() {
				l := listedFeature{Name: feature.Name, Level: img.FinalizedLevel(feature.Name), Min: feature.Min, Max: feature.Max}
				l.narrow(img)
				list = append(list, l)
				table.Add(l.Name, l.Level, l.Min, l.Max)
			}
			return output.Print(cmd.OutOrStdout(), s.Format, list, table)
		},
	}
}

// narrow reduces the range to the levels that every registered process supports.
func (l *listedFeature) narrow(img *fsm.Image) {
	intersect := func(features []fsm.Feature) {
		for _, f := range features {
			if f.Name == l.Name {
				l.Min, l.Max = max(l.Min, f.Min), min(l.Max, f.Max)
				return
			}
		}
	}
	for n := range img.Controllers() {
		intersect(n.Features)
	}
	for b := range img.Brokers() {
		intersect(b.Features)
	}
}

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
			change := session.Mutation{Verb: verb,
				Send: func(ctx context.Context, c *client.Client, dryRun bool) (session.Outcome, error) {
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
