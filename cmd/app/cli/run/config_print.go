package run

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/data"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/inspect"
	"github.com/skiffmq/skiff/cmd/app/node/config"
	"github.com/skiffmq/skiff/cmd/app/text/output"
)

// printedValue is one key in the output of print.
type printedValue struct {
	Key    string `json:"key"`
	Value  string `json:"value"`
	Source string `json:"source"`
	Doc    string `json:"doc"`
}

// ConfigPrintCommand returns `skiff config print` for one role.
func ConfigPrintCommand(role config.Role) *cobra.Command {
	format := output.Table
	cmd := &cobra.Command{Use: role.String(), Short: "Print the configuration of " + role.String(), Args: session.NoArgs}
	flags := config.AddFlags(cmd.Flags(), role)
	cmd.Flags().VarP(&format, "output", "o", "output format; json and yaml include a description of each key")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		in, err := flags.Input()
		if err != nil {
			return err
		}
		values, err := config.Load(role, in)
		if err != nil {
			return err
		}
		var list []printedValue
		table := output.Rows{Head: []string{"key", "value", "source"}}
		for _, v := range values.All() {
			list = append(list, printedValue{Key: v.Key.Name, Value: v.Shown(), Source: v.Source.String(), Doc: v.Key.Doc})
			source := v.Source.String()
			if v.Source.Kind == config.SourceFile {
				source = "file " + source // like "flag --node-id"; a source of two words moves below its row if it is long
			}
			data.AddConfigRow(&table, format, inspect.ConfigValue{Key: v.Key.Name, Value: v.Shown(), Source: source})
		}
		for _, w := range values.Warnings() {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", w)
		}
		return output.Print(cmd.OutOrStdout(), format, list, table)
	}
	return cmd
}
