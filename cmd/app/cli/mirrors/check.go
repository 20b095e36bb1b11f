package mirrors

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/fsm"
	"github.com/skiffmq/skiff/internal/exit"
)

func checkCommand(t *tool) *cobra.Command {
	topics, excluded := patternFlag{text: ".*"}, patternFlag{}
	cmd := &cobra.Command{
		Use: "check", Short: "Show what blocks a move from another cluster", Args: session.NoArgs,
		Long: `Show what blocks a move from the source, what must be done by hand, and what will differ. The command only
reads, and needs no Skiff cluster. Use the login that the brokers will use, so that it checks their rights.

The exit code is 10 if something blocks the move.`,
		Example: "  skiff mirror check --source-config old.properties",
		RunE: func(cmd *cobra.Command, _ []string) error {
			selector, err := fsm.Mirror{Topics: topics.text, ExcludeTopics: excluded.text}.Selector()
			if err != nil {
				return exit.Usage("skiff mirror check --help", "%w", err)
			}
			ctx, cancel := t.WithTimeout(cmd)
			defer cancel()
			src, err := t.openSource(ctx)
			if err == nil {
				defer src.Close()
				return t.printCheck(cmd, src.Check(cmd.Context(), selector))
			} else if t.sourceConfig == "" {
				return err
			}
			return t.printCheck(cmd, migrate.Check{Findings: []migrate.Finding{{Kind: migrate.Blocks, Text: err.Error()}}})
		},
	}
	cmd.Flags().Var(&topics,
		"topics", "check the topics whose whole name matches this regular expression; can be repeated")
	cmd.Flags().Var(&excluded, "exclude-topics",
		"leave out the topics that match this regular expression; can be repeated")
	return cmd
}

func (t *tool) printCheck(cmd *cobra.Command, c migrate.Check) error {
	var table output.Rows
	if size := "an unknown size"; c.Server != "" {
		if c.SizeBytes != nil {
			size = human.Bytes(*c.SizeBytes)
		}
		table.Add("source", fmt.Sprintf("%s, %s, %s, %s, %s, %s", c.Server, human.Count(c.Brokers, "broker"),
			human.Count(c.Topics, "topic"), human.Count(c.Partitions, "partition"), size, human.Count(c.Groups, "group")))
	}
	for _, f := range c.Findings {
		table.Add(f.Kind, f.Text)
	}
	err := output.Print(cmd.OutOrStdout(), t.Format, c, table)
	if err == nil && slices.ContainsFunc(c.Findings, func(f migrate.Finding) bool { return f.Kind == migrate.Blocks }) {
		return unhealthy("remove the causes, and check again", "something blocks the move")
	}
	return err
}
