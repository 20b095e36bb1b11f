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
	if !strings.Contains(help, "\nDiagnose problems:\n") ||
		!strings.Contains(help, "\nSet up this tool:\n  completion ") || strings.Contains(help, "Commands:") {
		t.Errorf("the help must list every command under its group:\n%s", help)
	}
}

func TestReferenceOfCommands(t *testing.T) {
	for _, name := range []string{"SKIFF_DATA", "SKIFF_COMMAND_CONFIG", "SKIFF_CONTAINER"} {
		t.Setenv(name, "") // each changes a default
	}
	shared := &cobra.Command{}
	session.DryRunFlag(session.New(shared).AsOfFlag(shared), new(bool))
	r := reference{described: map[string]*cobra.Command{}, flagsOf: map[*cobra.Command]int{}, shared: shared}
	shared.PersistentFlags().VisitAll(func(f *pflag.Flag) { r.cluster = append(r.cluster, "--"+f.Name) })
	page := "\n## Cluster flags\n\n" + r.ownFlags(shared, shared.PersistentFlags()) +
		"\n## Other shared flags\n\n" + r.ownFlags(shared, shared.LocalNonPersistentFlags())
	root, index := Command(), ""
	for _, group := range root.Groups() {
		index += "\n" + group.Title + "\n\n"
		for _, cmd := range root.Commands() {
			if cmd.GroupID == group.ID && !cmd.Hidden {
				index += fmt.Sprintf("* [%s](#skiff-%[1]s): %s\n", cmd.Name(), pagetest.Text(cmd.Short))
				page += r.describe(cmd, "##")
			}
		}
	}
	pagetest.Check(t, "../../../docs/reference/commands.md", index+page)
}

// reference formats commands as Markdown. It describes each flag once, and later commands link to that place.
type reference struct {
	// shared has the flags that are described at the top of the page. cluster names those that find a cluster.
	shared  *cobra.Command
	cluster []string
	// described maps the text of a flag to the command that has it first. flagsOf counts the flags of that command.
	described map[string]*cobra.Command
	flagsOf   map[*cobra.Command]int
}

// describe returns the section of a command, followed by those of its subcommands. It omits what would only repeat the
// heading, the index or the long text.
func (r reference) describe(cmd *cobra.Command, heading string) string {
	page := fmt.Sprintf("\n%s %s\n", heading, cmd.CommandPath())
	inIndex := heading == "##" && (cmd.Long != "" || cmd.HasSubCommands())
	if !inIndex && !strings.HasPrefix(cmd.Long, cmd.Short) {
		page += "\n" + pagetest.Text(cmd.Short) + ".\n"
	}
	usage := strings.TrimSuffix(cmd.UseLine(), " [flags]")
	parts := slices.DeleteFunc([]string{usage, strings.TrimSpace(cmd.Long), strings.TrimRight(cmd.Example, "\n")},
		func(part string) bool { return part == "" || part == cmd.CommandPath() })
	if slices.Equal(parts, []string{usage}) {
		page += "\n" + pagetest.Code(usage) + "\n"
	} else if len(parts) > 0 {
		page += "\n```text\n" + strings.Join(parts, "\n\n") + "\n```\n"
	}
	if !cmd.HasSubCommands() {
		page += r.flags(cmd)
	}
	for _, sub := range cmd.Commands() {
		if !sub.Hidden {
			page += r.describe(sub, "###")
		}
	}
	return page
}

// flags returns a list of the new flags of a command, and a line with links to the others.
func (r reference) flags(cmd *cobra.Command) (page string) {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	all.AddFlagSet(cmd.LocalFlags())
	all.AddFlagSet(cmd.InheritedFlags())
	var sources []*cobra.Command
	names := map[*cobra.Command][]string{}
	all.VisitAll(func(f *pflag.Flag) {
		if source := r.described[flagText(f)]; source != nil {
			if names[source] = append(names[source], "--"+f.Name); len(names[source]) == 1 {
				sources = append(sources, source)
			}
		}
	})
	if own := r.ownFlags(cmd, all); own != "" {
		page = "\n" + own
	}
	var links []string
	for _, source := range sources {
		links = append(links, r.links(source, names[source])...)
	}
	if len(links) > 0 {
		page += "\nShared: " + strings.Join(links, "; ") + ".\n"
	}
	return page
}

// ownFlags lists the flags that are not described yet, and records them.
func (r reference) ownFlags(cmd *cobra.Command, flags *pflag.FlagSet) (list string) {
	flags.VisitAll(func(f *pflag.Flag) {
		if text := flagText(f); !f.Hidden && r.described[text] == nil {
			r.described[text], list = cmd, list+text
			r.flagsOf[cmd]++
		}
	})
	return list
}

// links refers to the flags with these names in the section of source.
func (r reference) links(source *cobra.Command, names []string) (links []string) {
	code := func(names []string) string { return "`" + strings.Join(names, "`, `") + "`" }
	if source != r.shared {
		path := source.CommandPath()
		link := fmt.Sprintf("[%s](#%s)", strings.TrimPrefix(path, "skiff "), strings.ReplaceAll(path, " ", "-"))
		if len(names) > 1 && len(names) == r.flagsOf[source] {
			return []string{"the list of " + link}
		}
		return []string{code(names) + " of " + link}
	}
	missing := slices.DeleteFunc(slices.Clone(r.cluster), func(name string) bool { return slices.Contains(names, name) })
	if len(missing) == 0 {
		links = []string{"[cluster](#cluster-flags)"}
	} else if len(missing) == 1 {
		links = []string{"[cluster](#cluster-flags) except " + code(missing)}
	}
	for _, name := range names {
		if !slices.Contains(r.cluster, name) {
			links = append(links, "[`"+name+"`](#other-shared-flags)")
		} else if len(missing) > 1 {
			links = append(links, "[`"+name+"`](#cluster-flags)")
		}
	}
	return links
}

// flagText returns the list item of a flag.
func flagText(f *pflag.Flag) string {
	value, usage := pflag.UnquoteUsage(f)
	name := strings.TrimSpace("--" + f.Name + " " + value)
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
		usage += " (default " + pagetest.Code(f.DefValue) + ")"
	}
	return "* " + pagetest.Code(name) + ": " + pagetest.Text(usage) + "\n"
}
