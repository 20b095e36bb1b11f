package brokers

import (
	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
)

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
