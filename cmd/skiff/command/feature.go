package command

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/config"
	"github.com/skiffmq/skiff/cmd/skiff/output"
	"github.com/skiffmq/skiff/fsm"
	controllerv1 "github.com/skiffmq/skiff/proto/controller/v1"
	"github.com/skiffmq/skiff/quorum/client"
)

func featureCommand() *cobra.Command {
	cmd := parentCommand("feature", "List, upgrade and downgrade feature levels")
	f := addFinder(cmd)
	cmd.AddCommand(f.asOfFlag(f.featureList()),
		f.featureUpdate("upgrade", "Raise feature levels; all brokers and quorum nodes must support them", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_UPGRADE),
		f.featureUpdate("downgrade", "Lower feature levels, if nothing depends on the current level", controllerv1.FeatureUpdateType_FEATURE_UPDATE_TYPE_SAFE_DOWNGRADE))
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

func (f *finder) featureList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List features with their current and supported levels", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := f.image(cmd)
			if err != nil {
				return err
			}
			list := []listedFeature{}
			table := output.Rows{Head: []string{"feature", "level", "min supported", "max supported"}}
			for _, feature := range fsm.Supported() {
				l := listedFeature{Name: feature.Name, Level: img.FeatureLevel(feature.Name), Min: feature.Min, Max: feature.Max}
				if feature.Name == fsm.FeatureVersion {
					l.Level = max(1, l.Level) // level 1 is implicit and has no record
				}
				l.narrow(img)
				list = append(list, l)
				table.Add(l.Name, l.Level, l.Min, l.Max)
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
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
		if l.Name != fsm.FeatureVersion {
			l.Max = 0
		}
	}
	for n := range img.Controllers() {
		intersect(n.Features)
	}
	for b := range img.Brokers() {
		intersect(b.Features)
	}
}

func (f *finder) featureUpdate(verb, short string, kind controllerv1.FeatureUpdateType) *cobra.Command {
	dryRun := false
	cmd := &cobra.Command{
		Use: verb + " NAME=LEVEL...", Short: short, Args: atLeastOneArg,
		Example: "  skiff feature " + verb + " eligible.leader.replicas.version=" + map[string]string{"upgrade": "1", "downgrade": "0"}[verb] + " --dry-run",
		RunE: func(cmd *cobra.Command, args []string) error {
			var updates []*controllerv1.FeatureUpdate
			for _, arg := range args {
				name, text, _ := strings.Cut(arg, "=")
				level, err := strconv.ParseInt(text, 10, 16)
				if err != nil {
					return config.Usage("use NAME=LEVEL; `skiff feature list` shows the features", "%q is not NAME=LEVEL", arg)
				}
				updates = append(updates, &controllerv1.FeatureUpdate{Name: name, Level: int32(level), Type: kind})
			}
			change := mutation{verb: verb, send: func(ctx context.Context, c *client.Client, dryRun bool) (outcome, error) {
				resp, err := c.UpdateFeatures(ctx, &controllerv1.UpdateFeaturesRequest{Context: requestContext("UpdateFeatures"), Updates: updates, ValidateOnly: dryRun})
				out := outcome{dryRun: resp.GetRehearsal()}
				for _, feature := range resp.GetFeatures() {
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
	return dryRunFlag(cmd, &dryRun)
}
