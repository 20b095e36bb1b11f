package command

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/skiff/output"
)

func (f *finder) brokerList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the registered brokers", Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			img, err := f.publicImage(cmd)
			if err != nil {
				return err
			}
			list := []brokerSummary{}
			table := output.Rows{Head: []string{"id", "state", "broker epoch", "rack", "listeners", "led", "replicas", "out of isr", "hold", "directories"}}
			for b := range img.Brokers() {
				s := summariseBroker(img, b)
				list = append(list, s)
				table.Add(s.ID, s.State, s.Epoch, s.Rack, strings.Join(s.Listeners, " "), s.Led, s.Replicas, s.OutOfISR, s.Hold, s.directories())
			}
			return output.Print(cmd.OutOrStdout(), f.format, list, table)
		},
	}
}
