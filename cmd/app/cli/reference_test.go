package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/internal/pagetest"
)

func TestEveryCommandHasAGroup(t *testing.T) {
	root := Command()
	for _, cmd := range root.Commands() {
		if !root.ContainsGroup(cmd.GroupID) {
			t.Errorf("%s is in no group of the help", cmd.CommandPath())
		}
	}
	_, help, _ := skiff(t, "--help")
	if !strings.Contains(help, "\nDiagnose problems:\n") || !strings.Contains(help, "\nSet up this tool:\n  completion ") || strings.Contains(help, "Commands:") {
		t.Errorf("the help must list every command under its group:\n%s", help)
	}
}

func TestReferenceOfCommands(t *testing.T) {
	for _, name := range []string{"SKIFF_DATA", "SKIFF_COMMAND_CONFIG", "SKIFF_CONTAINER"} {
		t.Setenv(name, "") // each changes a default
	}
	shared := &cobra.Command{}
	session.New(shared)
	r := reference{shared: shared.PersistentFlags()}
	root := Command()
	index, details := "", ""
	for _, group := range root.Groups() {
		index += pagetest.Header(strings.TrimSuffix(group.Title, ":"), "")
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && !cmd.Hidden {
				index += pagetest.Row(fmt.Sprintf("[%s](#skiff-%[1]s)", cmd.Name()), cmd.Short)
				details += r.describe(cmd, "##")
			}
		}
	}
	page := index + "\n## Shared flags\n" + pagetest.Header("flag", "meaning")
	r.shared.VisitAll(func(f *pflag.Flag) { page += flagRow(f) })
	pagetest.Check(t, "../../../docs/reference/commands.md", page+details)
}

// reference formats commands as Markdown.
type reference struct {
	// shared has the flags that find a cluster. They are described once.
	shared *pflag.FlagSet
}

// describe returns the section of a command, followed by those of its subcommands.
func (r reference) describe(cmd *cobra.Command, heading string) string {
	page := fmt.Sprintf("\n%s %s\n\n%s.\n", heading, cmd.CommandPath(), pagetest.Text(cmd.Short))
	if !cmd.HasSubCommands() {
		page += "\n```text\n" + cmd.UseLine() + "\n"
		if cmd.Long != "" {
			page += "\n" + strings.TrimSpace(cmd.Long) + "\n"
		}
		if cmd.Example != "" {
			page += "\nExamples:\n" + strings.TrimRight(cmd.Example, "\n") + "\n"
		}
		page += "```\n" + r.flags(cmd)
	} else if cmd.Long != "" {
		page += "\n```text\n" + strings.TrimSpace(cmd.Long) + "\n```\n"
	}
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			page += r.describe(sub, "###")
		}
	}
	return page
}

func (r reference) flags(cmd *cobra.Command) string {
	var rows, shared []string
	for _, set := range []*pflag.FlagSet{cmd.LocalFlags(), cmd.InheritedFlags()} {
		set.VisitAll(func(f *pflag.Flag) {
			if same := r.shared.Lookup(f.Name); same != nil && flagRow(same) == flagRow(f) {
				shared = append(shared, pagetest.Code("--"+f.Name))
			} else if !f.Hidden {
				rows = append(rows, flagRow(f))
			}
		})
	}
	page := ""
	if len(rows) > 0 {
		page = pagetest.Header("flag", "meaning") + strings.Join(rows, "")
	}
	switch {
	case len(shared) == strings.Count(r.shared.FlagUsages(), "\n"):
		page += "\nIt takes the [shared flags](#shared-flags).\n"
	case len(shared) > 0:
		page += "\nOf the [shared flags](#shared-flags), it takes " + strings.Join(shared, ", ") + ".\n"
	}
	return page
}

func flagRow(f *pflag.Flag) string {
	value, usage := pflag.UnquoteUsage(f)
	name := strings.TrimSpace("--" + f.Name + " " + value)
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
		usage += " (default " + pagetest.Code(f.DefValue) + ")"
	}
	return pagetest.Row(pagetest.Code(name), usage)
}
