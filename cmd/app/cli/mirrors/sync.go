package mirrors

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/skiffmq/skiff/cmd/app/cli/manifests"
	"github.com/skiffmq/skiff/cmd/app/cli/session"
	"github.com/skiffmq/skiff/cmd/app/migrate"
	"github.com/skiffmq/skiff/cmd/app/text/human"
	"github.com/skiffmq/skiff/cmd/app/text/output"
	"github.com/skiffmq/skiff/internal/exit"
)

func syncCommand(t *tool) *cobra.Command {
	var groups []string
	var acls, quotas bool
	var o migrate.SyncOptions
	var apply manifests.Apply
	cmd := &cobra.Command{
		Use: "sync [NAME]", Short: "Copy the final offsets of groups, or the ACLs and quotas", Args: session.OptionalArg,
		Long: `With NAME and --group, wait until the groups are empty on the source and the mirror has reached their offsets.
Then commit the offsets here. --timeout is 60s by default. Flink and Spark have no members, so stop them first.

With --acls or --quotas, copy those with your own rights, as "skiff apply" does. An ACL that denies Write
on one topic to User:* is taken for a fence, and is left out.`,
		Example: "  skiff mirror sync --acls --quotas\n  skiff mirror sync old --group billing",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch access := acls || quotas; {
			case access && len(args)+len(groups) == 0 && !o.Force:
				apply.DryRun = o.DryRun
				return t.syncAccess(cmd, apply, acls, quotas)
			case !access && len(args) == 1 && len(groups) > 0 && !apply.Prune:
				return t.syncGroups(cmd, slices.Compact(slices.Sorted(slices.Values(groups))), o)
			}
			return exit.Usage("skiff mirror sync --help",
				"expected either NAME --group GROUP [--force], or --acls and --quotas [--prune]")
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&groups, "group", nil, "commit the source's offsets of this `GROUP` here; can be repeated")
	flags.BoolVar(&o.Force, "force", false, "also lower an offset that a group has here")
	flags.BoolVar(&acls, "acls", false, "copy the ACLs")
	flags.BoolVar(&quotas, "quotas", false, "copy the quotas")
	flags.BoolVar(&apply.Prune, "prune", false, "remove the ACLs or quotas that the source lacks, except your own ACLs")
	flags.BoolVarP(&apply.Yes, "yes", "y", false, "confirm the removal of ACLs that can allow access")
	return session.DryRunFlag(cmd, &o.DryRun)
}

func (t *tool) syncGroups(cmd *cobra.Command, groups []string, o migrate.SyncOptions) error {
	t.defaultTimeout(cmd)
	return t.withMirror(cmd, cmd.Flags().Arg(0), true, func(ctx context.Context, m *migrate.Mirror) error {
		offsets, err := m.SyncGroups(ctx, groups, o)
		if err != nil {
			return err
		}
		table := output.Rows{Head: []string{"group", "topic", "partition", "before", "after"}, Spill: []string{"group"}}
		for _, s := range offsets {
			old := any("-")
			if s.Old >= 0 {
				old = s.Old
			}
			table.Add(s.Group, s.Topic, s.Partition, old, s.New)
		}
		err = output.Print(cmd.OutOrStdout(), t.Format, offsets, table)
		if count := human.Count(len(offsets), "offset"); o.DryRun {
			fmt.Fprintf(cmd.ErrOrStderr(), "would commit %s; nothing was changed\n", count)
		} else {
			fmt.Fprintf(cmd.ErrOrStderr(), "committed %s; start the consumers with this cluster's address\n", count)
		}
		return err
	})
}

func (t *tool) syncAccess(cmd *cobra.Command, apply manifests.Apply, acls, quotas bool) error {
	ctx, cancel := t.WithTimeout(cmd)
	defer cancel()
	src, err := t.openSource(ctx)
	if err != nil {
		return err
	}
	defer src.Close()
	a, err := src.Access(ctx, acls, quotas)
	if err != nil {
		return exit.Failed("the login needs Describe on the cluster for ACLs, and DescribeConfigs for quotas", "%w", err)
	}
	session.PrintWarnings(output.Escape(cmd.ErrOrStderr()), a.Notes)
	apply.Stdout, apply.Stderr, apply.Origin = cmd.OutOrStdout(), cmd.ErrOrStderr(), "the source"
	apply.Spare, apply.SpareOwn = a.Fences, true
	return apply.Run(cmd.Context(), t.Session, a.Manifest)
}
